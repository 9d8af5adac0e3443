// What do keys and the mouse do? Each key has one line here, from which the help is made.

const KEYS = [
  ['v', 'the violation', (page) => page.toViolation()],
  ['f', 'the whole run', (page) => page.fit()],
  ['+', 'closer (also =, and the wheel)', (page) => page.zoom(0.6)],
  ['-', 'farther', (page) => page.zoom(1 / 0.6)],
  ['ArrowLeft', 'earlier', (page) => page.pan(-0.2)],
  ['ArrowRight', 'later', (page) => page.pan(0.2)],
  ['[', 'the event before, of the same node', (page) => page.step(-1, true)],
  [']', 'the next event of the same node', (page) => page.step(1, true)],
  ['{', 'the event before', (page) => page.step(-1)],
  ['}', 'the next event', (page) => page.step(1)],
  ['/', 'search', () => find('#query').select()],
  ['n', 'the next hit', (page) => page.nextHit(1)],
  ['N', 'the hit before', (page) => page.nextHit(-1)],
  ['c', 'what led to the selected event', (page) => page.showPast()],
  ['o', 'by order instead of time', (page) => page.toggleOrder()],
  ['g', 'sides of a partition together', (page) => page.toggle('grouped')],
  ['m', 'heartbeats', (page) => page.toggle('folded')],
  ['l', 'the longest linearizable prefix', (page) => page.run.about.proof?.order.length && page.toggle('hasOrder')],
  ['t', 'the table of events', () => find('#scroll').focus()],
  ['?', 'these keys', () => find('#help').showModal()],
];

/** Of more keys, the first ones can be chosen. */
const KEYS_MAX = 200;

function listenToKeys(page) {
  find('#help tbody').replaceChildren(...KEYS.map(([key, text]) => {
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
    const found = KEYS.find(([name]) => name === key);
    if (found) found[2](page);
    if (found || isRow) event.preventDefault();
  });
}

function listenToSearch(page) {
  const input = find('#query');
  const look = () => {
    const hits = find('#hits');
    hits.className = '';
    try {
      const count = page.filter(input.value);
      hits.textContent = page.query ? `${count.toLocaleString('en')} of ${page.run.count.toLocaleString('en')}` : '';
    } catch (problem) {
      hits.textContent = problem.message;
      hits.className = 'wrong';
    }
  };
  input.addEventListener('input', look);
  input.addEventListener('keydown', (event) => {
    if (event.key === 'Enter') {
      page.nextHit(1);
      input.blur();
    }
    if (event.key === 'Escape') input.blur();
  });
}

/** Which key is in the foreground: the one of the violation, until somebody chooses another. */
function listenToChoice(page) {
  const keys = [...new Set([...page.run.operations.values()].map(({ asked }) => keyText(asked.key)))].sort();
  const select = find('#key');
  find('#keys').hidden = keys.length < 2;
  select.replaceChildren(element('option', 'all', { value: '' }));
  for (const key of keys.slice(0, KEYS_MAX)) select.append(element('option', cut(key, 20), { value: key }));
  select.value = page.key ?? '';
  select.addEventListener('change', () => {
    page.key = select.value || undefined;
    page.redraw();
  });
}

function listenToButtons(page) {
  const on = (selector, act) => find(selector).addEventListener('click', act);
  on('#to-violation', () => page.toViolation());
  on('#to-fit', () => page.fit());
  on('#to-order', () => page.toggleOrder());
  on('#to-prefix', () => page.toggle('hasOrder'));
  on('#to-help', () => find('#help').showModal());
  for (const button of document.querySelectorAll('[data-view]')) {
    button.addEventListener('click', () => page.setView(button.dataset.view));
  }
}

/**
 * Drag moves the view, with shift it zooms to a range; a click selects the nearest event. `seen` is the
 * page, or the other run of a comparison: a click there goes to the same time.
 */
function listenToMouse(page, seen) {
  const { canvas } = seen;
  const at = (event) => page.from + (event.offsetX - GUTTER) / page.drawn.pen.scale;
  let held;
  canvas.addEventListener('pointerdown', (event) => {
    held = { x: event.offsetX, from: page.from, to: page.to, scale: page.drawn.pen.scale, at: at(event) };
    canvas.setPointerCapture(event.pointerId);
  });
  canvas.addEventListener('pointermove', (event) => {
    if (!held) return showTip(seen, event);
    if (event.shiftKey) return;
    const moved = (held.x - event.offsetX) / held.scale;
    if (Math.abs(held.x - event.offsetX) > 3) page.show(held.from + moved, held.to + moved);
  });
  canvas.addEventListener('pointerup', (event) => {
    const moved = Math.abs(held.x - event.offsetX) > 3;
    if (moved && event.shiftKey) choose(page, [held.at, at(event)].sort((one, other) => one - other));
    const place = moved ? -1 : nearest(seen, event);
    if (place >= 0) page.select(seen === page ? place : placeAt(page.run, seen.run.time[place]));
    held = undefined;
  });
  canvas.addEventListener('wheel', (event) => {
    if (Math.abs(event.deltaX) > Math.abs(event.deltaY)) page.pan(event.deltaX / 1000);
    else if (event.ctrlKey || !scrolls()) page.zoom(event.deltaY > 0 ? 1.25 : 0.8, at(event));
    else return;
    event.preventDefault();
  }, { passive: false });
}

/** Drag in the overview moves the view. */
function listenToOverview(page) {
  const overview = find('#overview');
  const move = (event) => {
    const middle = ((event.offsetX - GUTTER) / (overview.clientWidth - 12 - GUTTER)) * (page.axis.end - page.axis.begin) + page.axis.begin;
    if (event.buttons) page.show(middle - (page.to - page.from) / 2, middle + (page.to - page.from) / 2);
  };
  overview.addEventListener('pointerdown', move);
  overview.addEventListener('pointermove', move);
}

/** Shows a range, and only its events in the table. */
function choose(page, [from, to]) {
  page.show(from, to);
  const input = find('#query');
  const [begin, end] = [from, to].map((at) => exactTime(Math.round(Math.max(0, page.axis.timeAt(at)))));
  input.value = `${input.value.replace(/(^|\s)t:\S+/, '')} t:${begin}..${end}`.trim();
  input.dispatchEvent(new Event('input'));
}

/** Whether the lanes are higher than their window, so that the wheel is needed to scroll. */
const scrolls = () => find('#stage').scrollHeight > find('#stage').clientHeight + 4;

/** The event under the pointer: of its lane, the nearest in time. */
function nearest(page, { offsetX, offsetY }) {
  const { pen } = page.drawn;
  const lanes = [...pen.nodes, ...pen.clients];
  const far = ([, { y }]) => Math.abs(y - offsetY);
  const [id] = lanes.reduce((one, other) => (far(other) < far(one) ? other : one), lanes[0] ?? ['']);
  const middle = page.axis.placeUpTo(page.from + (offsetX - GUTTER) / pen.scale);
  const isHere = (place) => [page.run.events[place].node, page.run.events[place].client].includes(id);
  for (let off = 0; off < page.run.count; off++) {
    const near = [middle - off, middle + 1 + off].filter((place) => place >= 0 && place < page.run.count);
    const found = near.filter(isHere).sort((one, other) =>
      Math.abs(pen.xOf(one) - offsetX) - Math.abs(pen.xOf(other) - offsetX));
    if (found.length) return found[0];
  }
  return middle;
}

/** What the pointer is at, in words. */
function showTip(page, event) {
  const tip = find('#tip');
  const place = nearest(page, event);
  const isNear = page.letter !== 'B' && place >= 0 && Math.abs(page.drawn.pen.xOf(place) - event.offsetX) < 8;
  tip.hidden = !isNear;
  if (!isNear) return;
  tip.textContent = `${shortTime(page.run.time[place])} ${who(page.run, place)} ${what(page.run, place)}`;
  tip.style.left = `${Math.min(event.offsetX + 12, find('#stage').clientWidth - 300)}px`;
  tip.style.top = `${event.offsetY + 14}px`;
}
