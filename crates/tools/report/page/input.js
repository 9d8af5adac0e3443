// Keyboard and mouse input. The help dialog is generated from the table of shortcuts.

const SHORTCUTS = [
  ['v', 'Go to the violation', (page) => page.toViolation()],
  ['f', 'Show the whole run', (page) => page.fit()],
  ['+', 'Zoom in', (page) => page.zoom(0.6)],
  ['-', 'Zoom out', (page) => page.zoom(1 / 0.6)],
  ['ArrowLeft', 'Pan left', (page) => page.pan(-0.2)],
  ['ArrowRight', 'Pan right', (page) => page.pan(0.2)],
  ['ArrowUp', 'Scroll the lanes up', (page) => page.stage.scrollBy(0, -SCROLL_STEP)],
  ['ArrowDown', 'Scroll the lanes down', (page) => page.stage.scrollBy(0, SCROLL_STEP)],
  ['[', 'Previous event on the same node', (page) => page.step(-1, true)],
  [']', 'Next event on the same node', (page) => page.step(1, true)],
  ['{', 'Previous event', (page) => page.step(-1)],
  ['}', 'Next event', (page) => page.step(1)],
  ['/', 'Search events', () => find('#query').select()],
  ['n', 'Next search result', (page) => page.nextHit(1)],
  ['N', 'Previous search result', (page) => page.nextHit(-1)],
  ['c', 'Show the causes of the selected event', (page) => page.showCauses()],
  ['o', 'Space events evenly or by time', (page) => page.setSpacing(!page.axis.isOrder)],
  ['g', 'Group nodes by partition side', (page) => page.toggle('grouped')],
  ['m', 'Show or hide heartbeats', (page) => page.toggle('hidesHeartbeats')],
  ['l', 'Show or hide linearization points', (page) => page.run.points.length && page.toggle('showsPoints')],
  ['t', 'Focus the table, where ↑ and ↓ select events', () => find('#scroll').focus()],
  ['?', 'Show this help', () => find('#help').showModal()],
];

/** The distance by which an arrow key scrolls the lanes, in pixels. */
const SCROLL_STEP = 40;

/** The maximum number of entries in the key selector. */
const KEYS_MAX = 200;

function bindKeys(page) {
  find('#help tbody').replaceChildren(...SHORTCUTS.map(([key, text]) => {
    const name = { ArrowLeft: '←', ArrowRight: '→', ArrowUp: '↑', ArrowDown: '↓' }[key] ?? key;
    return element('tr', [element('td', [element('kbd', name)]), element('td', text)]);
  }));
  document.addEventListener('keydown', (event) => {
    if (event.ctrlKey || event.metaKey || event.altKey || find('#help').open) return;
    if (event.target.matches('input')) return;

    // The table, the key selector and the text panes have their own use for the vertical arrows.
    const direction = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (direction && event.target.closest('#scroll')) {
      page.nextRow(direction);
      event.preventDefault();
    }
    if (direction && event.target.closest('#scroll, select, #panel, #choice, #verdict')) return;

    const key = event.key === '=' ? '+' : event.key;
    const found = SHORTCUTS.find(([name]) => name === key);
    if (!found) return;
    found[2](page);
    event.preventDefault();
  });
}

function bindSearch(page) {
  const input = find('#query');
  input.addEventListener('input', () => page.search(input.value));
  input.addEventListener('keydown', (event) => {
    if (event.key === 'Enter' && find('#problem').hidden) {
      page.nextHit(1);
      input.blur();
    }
    if (event.key === 'Escape') {
      // The browser would clear the box without telling the page.
      event.preventDefault();
      input.blur();
    }
  });
}

/** Sets up the selector for the highlighted key, which is initially the one in the violation. */
function bindKeySelector(page) {
  const keys = [...new Set([...page.run.operations.values()].map(({ invocation }) => keyText(invocation.key)))].sort();
  const select = find('#key');
  find('#keys').hidden = keys.length < 2;
  select.replaceChildren(element('option', 'all', { value: '' }));
  const listed = keys.filter((key, at) => at < KEYS_MAX || key === page.key);
  for (const key of listed) select.append(element('option', truncate(key, 20), { value: key }));
  select.addEventListener('change', () => {
    page.key = select.value || undefined;
    page.redraw();
  });
}

function bindButtons(page) {
  const on = (selector, action) => find(selector).addEventListener('click', action);
  on('#to-violation', () => page.toViolation());
  on('#to-fit', () => page.fit());
  on('#to-order', () => page.setSpacing(!page.axis.isOrder));
  on('#to-points', () => page.toggle('showsPoints'));
  on('#to-help', () => find('#help').showModal());
  for (const button of document.querySelectorAll('[data-view]')) {
    button.addEventListener('click', () => page.setView(button.dataset.view));
  }
}

/** Dragging pans, shift-dragging zooms to a range, and clicking selects the nearest event. */
function bindMouse(page) {
  const { canvas, stage } = page;
  const at = (event) => page.from + (event.offsetX - GUTTER) / page.drawn.pen.scale;
  let drag;
  canvas.addEventListener('pointerdown', (event) => {
    if (event.button !== 0) return;
    drag = { x: event.clientX, y: event.clientY, from: page.from, to: page.to, scale: page.drawn.pen.scale,
      at: at(event), scrollTop: stage.scrollTop, hasMoved: false };
    canvas.setPointerCapture(event.pointerId);
  });
  canvas.addEventListener('pointermove', (event) => {
    if (!drag) return showTip(page, event);
    drag.hasMoved ||= Math.hypot(drag.x - event.clientX, drag.y - event.clientY) > 3;
    if (event.shiftKey || !drag.hasMoved) return;
    const moved = (drag.x - event.clientX) / drag.scale;
    page.show(drag.from + moved, drag.to + moved);
    stage.scrollTop = drag.scrollTop + drag.y - event.clientY;
  });
  canvas.addEventListener('pointerleave', () => (find('#tip').hidden = true));
  canvas.addEventListener('pointerup', (event) => {
    // The button may have been pressed elsewhere.
    if (!drag) return;
    if (!drag.hasMoved) page.select(nearest(page, event));
    else if (event.shiftKey) zoomToRange(page, [drag.at, at(event)].sort((one, other) => one - other));
  });
  canvas.addEventListener('lostpointercapture', () => (drag = undefined));
  canvas.addEventListener('wheel', (event) => {
    // Over the names of the lanes, the wheel scrolls as usual.
    if (event.offsetX < GUTTER) return;
    if (Math.abs(event.deltaX) > Math.abs(event.deltaY)) page.pan(event.deltaX / 1000);
    else page.zoom(event.deltaY > 0 ? 1.25 : 0.8, at(event));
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
  const [begin, end] = [from, to].map((at) => exactTime(Math.round(Math.max(0, page.axis.timeAt(at)))));
  const others = splitQuery(page.query).filter((word) => !word.startsWith('t:'));
  page.show(from, to);
  page.search([...others, `t:${begin}..${end}`].join(' '));
}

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

  // The stage clips its contents, so near its lower edge, the tooltip goes above the pointer.
  const { clientWidth, clientHeight, scrollTop } = page.stage;
  tip.style.left = '0';
  const { offsetWidth: width, offsetHeight: height } = tip;
  const fitsBelow = event.offsetY + 14 + height <= scrollTop + clientHeight;
  tip.style.left = `${Math.max(0, Math.min(event.offsetX + 12, clientWidth - width - 1))}px`;
  tip.style.top = `${fitsBelow ? event.offsetY + 14 : Math.max(scrollTop, event.offsetY - 14 - height)}px`;
}
