// Keyboard and mouse input. The help dialog is generated from the table of shortcuts.

const SHORTCUTS = [
  ['v', 'Go to the violation', (page) => page.toViolation()],
  ['f', 'Show the whole run', (page) => page.fit()],
  ['+', 'Zoom in', (page) => page.zoom(0.6)],
  ['-', 'Zoom out', (page) => page.zoom(1 / 0.6)],
  ['ArrowLeft', 'Pan left', (page) => page.pan(-0.2)],
  ['ArrowRight', 'Pan right', (page) => page.pan(0.2)],
  ['[', 'Previous event on the same node', (page) => page.step(-1, true)],
  [']', 'Next event on the same node', (page) => page.step(1, true)],
  ['{', 'Previous event', (page) => page.step(-1)],
  ['}', 'Next event', (page) => page.step(1)],
  ['/', 'Search events', () => find('#query').select()],
  ['n', 'Next search result', (page) => page.nextHit(1)],
  ['N', 'Previous search result', (page) => page.nextHit(-1)],
  ['c', 'Show the causes of the selected event', (page) => page.showCauses()],
  ['o', 'Space events evenly or by time', (page) => page.toggleOrder()],
  ['g', 'Group nodes by partition side', (page) => page.toggle('grouped')],
  ['m', 'Show or hide heartbeats', (page) => page.toggle('hidesHeartbeats')],
  ['l', 'Show or hide linearization points', (page) => page.run.points.length && page.toggle('showsPoints')],
  ['t', 'Focus the event table', () => find('#scroll').focus()],
  ['?', 'Show this help', () => find('#help').showModal()],
];

/** The maximum number of entries in the key selector. */
const KEYS_MAX = 200;

function bindKeys(page) {
  find('#help tbody').replaceChildren(...SHORTCUTS.map(([key, text]) => {
    const row = element('tr');
    const name = { ArrowLeft: '←', ArrowRight: '→' }[key] ?? key;
    const cell = element('td');
    cell.append(element('kbd', name));
    row.append(cell, element('td', text));
    return row;
  }));
  document.addEventListener('keydown', (event) => {
    if (event.ctrlKey || event.metaKey || event.altKey || find('#help').open) return;
    if (event.target.matches('input')) return;
    const isRow = find('#scroll').contains(event.target) && { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (isRow) page.nextHit(isRow);
    const key = event.key === '=' ? '+' : event.key;
    const found = SHORTCUTS.find(([name]) => name === key);
    if (found) found[2](page);
    if (found || isRow) event.preventDefault();
  });
}

function bindSearch(page) {
  const input = find('#query');
  const search = () => {
    const hits = find('#hits');
    hits.className = '';
    try {
      const count = page.filter(input.value);
      hits.textContent = page.query ? `${count.toLocaleString('en')} of ${page.run.count.toLocaleString('en')}` : '';
    } catch (error) {
      hits.textContent = error.message;
      hits.className = 'invalid';
    }
  };
  input.addEventListener('input', search);
  input.addEventListener('keydown', (event) => {
    if (event.key === 'Enter') {
      page.nextHit(1);
      input.blur();
    }
    if (event.key === 'Escape') input.blur();
  });
}

/** Sets up the selector for the highlighted key, which is initially the one in the violation. */
function bindKeySelector(page) {
  const keys = [...new Set([...page.run.operations.values()].map(({ invocation }) => keyText(invocation.key)))].sort();
  const select = find('#key');
  find('#keys').hidden = keys.length < 2;
  select.replaceChildren(element('option', 'all', { value: '' }));
  for (const key of keys.slice(0, KEYS_MAX)) select.append(element('option', truncate(key, 20), { value: key }));
  select.value = page.key ?? '';
  select.addEventListener('change', () => {
    page.key = select.value || undefined;
    page.redraw();
  });
}

function bindButtons(page) {
  const on = (selector, action) => find(selector).addEventListener('click', action);
  on('#to-violation', () => page.toViolation());
  on('#to-fit', () => page.fit());
  on('#to-order', () => page.toggleOrder());
  on('#to-points', () => page.toggle('showsPoints'));
  on('#to-help', () => find('#help').showModal());
  for (const button of document.querySelectorAll('[data-view]')) {
    button.addEventListener('click', () => page.setView(button.dataset.view));
  }
}

/** Dragging pans, shift-dragging zooms to a range, and clicking selects the nearest event. */
function bindMouse(page) {
  const { canvas } = page;
  const at = (event) => page.from + (event.offsetX - GUTTER) / page.drawn.pen.scale;
  let drag;
  canvas.addEventListener('pointerdown', (event) => {
    drag = { x: event.offsetX, from: page.from, to: page.to, scale: page.drawn.pen.scale, at: at(event) };
    canvas.setPointerCapture(event.pointerId);
  });
  canvas.addEventListener('pointermove', (event) => {
    if (!drag) return showTip(page, event);
    if (event.shiftKey) return;
    const moved = (drag.x - event.offsetX) / drag.scale;
    if (Math.abs(drag.x - event.offsetX) > 3) page.show(drag.from + moved, drag.to + moved);
  });
  canvas.addEventListener('pointerleave', () => (find('#tip').hidden = true));
  canvas.addEventListener('pointerup', (event) => {
    const moved = Math.abs(drag.x - event.offsetX) > 3;
    if (moved && event.shiftKey) zoomToRange(page, [drag.at, at(event)].sort((one, other) => one - other));
    const pos = moved ? -1 : nearest(page, event);
    if (pos >= 0) page.select(pos);
    drag = undefined;
  });
  canvas.addEventListener('wheel', (event) => {
    if (Math.abs(event.deltaX) > Math.abs(event.deltaY)) page.pan(event.deltaX / 1000);
    else if (event.ctrlKey || !scrolls()) page.zoom(event.deltaY > 0 ? 1.25 : 0.8, at(event));
    else return;
    event.preventDefault();
  }, { passive: false });
}

/** Dragging in the overview pans the timeline. */
function bindOverview(page) {
  const overview = find('#overview');
  const move = (event) => {
    const middle = ((event.offsetX - GUTTER) / (overview.clientWidth - 12 - GUTTER)) * (page.axis.end - page.axis.begin) + page.axis.begin;
    if (event.buttons) page.show(middle - (page.to - page.from) / 2, middle + (page.to - page.from) / 2);
  };
  overview.addEventListener('pointerdown', move);
  overview.addEventListener('pointermove', move);
}

/** Zooms to a range and filters the table to the events in it. */
function zoomToRange(page, [from, to]) {
  page.show(from, to);
  const input = find('#query');
  const [begin, end] = [from, to].map((at) => exactTime(Math.round(Math.max(0, page.axis.timeAt(at)))));
  input.value = `${input.value.replace(/(^|\s)t:\S+/, '')} t:${begin}..${end}`.trim();
  input.dispatchEvent(new Event('input'));
}

/**
 * Returns true if the lanes overflow vertically, in which case the wheel scrolls instead of
 * zooming.
 */
const scrolls = () => find('#stage').scrollHeight > find('#stage').clientHeight + 4;

/** Returns the position of the event nearest to the pointer on the nearest lane. */
function nearest(page, { offsetX, offsetY }) {
  const { pen } = page.drawn;
  const lanes = [...pen.nodes, ...pen.clients];
  const distance = ([, { y }]) => Math.abs(y - offsetY);
  const [id] = lanes.reduce((one, other) => (distance(other) < distance(one) ? other : one), lanes[0] ?? ['']);
  const middle = page.axis.posUpTo(page.from + (offsetX - GUTTER) / pen.scale);
  const isHere = (pos) => [page.run.events[pos].node, page.run.laneOf.get(page.run.events[pos].client)].includes(id);
  const isUnder = ({ client, begin, end }) => page.run.laneOf.get(client) === id && begin <= middle && middle < end;
  const operation = page.run.about.history && [...page.run.operations.values()].find(isUnder);
  if (operation) return operation.end;
  for (let off = 0; off < page.run.count; off++) {
    const near = [middle - off, middle + 1 + off].filter((pos) => pos >= 0 && pos < page.run.count);
    const found = near.filter(isHere).sort((one, other) =>
      Math.abs(pen.xOf(one) - offsetX) - Math.abs(pen.xOf(other) - offsetX));
    if (found.length) return found[0];
  }
  return middle;
}

/** Shows a tooltip for the event under the pointer. */
function showTip(page, event) {
  const tip = find('#tip');
  const pos = nearest(page, event);
  const xOf = (pos) => page.drawn.pen.xOf(pos);
  const begin = page.run.about.history && page.run.operations.get(page.run.events[pos]?.op)?.begin;
  const isNear = pos >= 0 && event.offsetX > xOf(begin ?? pos) - 8 && event.offsetX < xOf(pos) + 8;
  tip.hidden = !isNear;
  if (!isNear) return;
  tip.textContent = `${shortTime(page.run.time[pos])} ${actor(page.run, pos)} ${describe(page.run, pos)}`;
  tip.style.left = `${Math.min(event.offsetX + 12, find('#stage').clientWidth - 300)}px`;
  tip.style.top = `${event.offsetY + 14}px`;
}
