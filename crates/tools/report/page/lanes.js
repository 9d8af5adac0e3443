// Draws one lane per node. The shape of the bar shows the node's role and its color shows the term.
// Dashes below the bar mean that the node has unsynced log entries. Its disk operations are in a
// thin lane above the bar.

/** Half the height of the bar for each role, in pixels. */
const HALF_HEIGHT = { leader: 8, candidate: 6, 'pre-candidate': 5, follower: 3, learner: 3 };

/** Yields the visible runs of consecutive states that `same` considers equal. */
function* segments(pen, states, same) {
  const { count } = pen.axis.run;
  for (let at = 0; at < states.length; ) {
    let next = at + 1;
    while (next < states.length && same(states[at], states[next])) next++;
    const from = pen.xOf(states[at].pos);
    const to = next < states.length ? pen.xOf(states[next].pos) : pen.xOf(count - 1);
    if (to >= pen.left && from <= pen.right) yield { state: states[at], from, to };
    at = next;
  }
}

function drawLane(pen, id, y) {
  const states = pen.axis.run.nodes.get(id);
  const isSame = (one, other) => one.up === other.up && one.role === other.role
    && one.term === other.term && one.inc === other.inc;
  let shown = 0;
  for (const part of segments(pen, states, isSame)) {
    const [from, to] = [Math.max(part.from, pen.left), Math.min(part.to, pen.right)];
    if (part.state.up) drawRole(pen, part.state, from, to, y);
    else pen.line(pen.ink.soft, 1.5, [2, 5], [from, y], [to, y]);
    labelRole(pen, part, from, to, y, shown);
    shown = part.state.up ? part.state.term : 0;
  }
  drawPending(pen, states, y);
}

function drawRole(pen, state, from, to, y) {
  const { c } = pen;
  // A server may not reveal its role, and must not look like a follower then.
  const half = state.role ? HALF_HEIGHT[state.role] ?? 3 : 1;
  const width = Math.max(1, to - from);
  c.fillStyle = termColor(state.term);
  if (state.role === 'learner') {
    c.strokeStyle = c.fillStyle;
    c.lineWidth = 1.5;
    c.strokeRect(from, y - half, width, 2 * half);
    return;
  }
  c.globalAlpha = state.role === 'follower' ? 0.75 : 1;
  c.fillRect(from, y - half, width, 2 * half);
  c.globalAlpha = 1;
  if (!state.role?.endsWith('candidate')) return;
  pen.clip(from, y - half, width, 2 * half);
  for (let x = from - 2 * half; x < to; x += 6) {
    pen.line(pen.ink.paper, 2, [], [x, y + half], [x + 2 * half, y - half]);
  }
  c.restore();
}

/** Labels a segment with its term, if the term has changed or this is the first visible segment. */
function labelRole(pen, part, from, to, y, shown) {
  const { state } = part;
  const room = to - from;
  if (!state.up) {
    const text = room > 130 ? `✖ ${state.down}` : '✖';
    pen.label(text, from + 3, y, { color: pen.ink.fault, bold: true, rank: 30 });
    return;
  }
  if (state.role === 'leader' && !state.term) {
    pen.label('★', from + 5, y, { color: '#10131a', rank: 60, bare: true });
  } else if (state.role === 'leader') {
    const text = room > 120 ? `★ leader, term ${termNumber(state.term)}` : room > 34 ? `★T${termNumber(state.term)}` : '';
    // Leave room for the number of a step.
    const indent = room > 60 && part.from >= pen.left && pen.axis.run.steps.some(({ pos }) => Math.abs(pen.xOf(pos) - from) < 12) ? 16 : 5;
    if (text) pen.label(text, from + indent, y, { color: '#10131a', bold: true, rank: 60, bare: true });
    else pen.label(`★T${termNumber(state.term)}`, from, y - 15, { rank: 40, bold: true });
  } else if (state.term !== shown && state.term) {
    pen.label(`T${termNumber(state.term)}`, from + 2, y - 11, { rank: 10, color: pen.ink.soft });
  }
  if (state.inc && part.from >= pen.left && state.pos && isStart(pen, state.pos)) {
    pen.label(`restart ${state.inc}`, from + 2, y + 14, { rank: 12, color: pen.ink.soft });
  }
}

const isStart = (pen, pos) => pen.axis.run.events[pos].k === 'node.start';

/** Draws dashes below the bar while the in-memory log is ahead of the disk. */
function drawPending(pen, states, y) {
  const isPending = (state) => state.up && unsynced(state) > 0;
  for (const { state, from, to } of segments(pen, states, (a, b) => isPending(a) === isPending(b))) {
    // Skip segments that are only a few pixels wide, such as ordinary fsync latency when zoomed
    // out.
    if (!isPending(state) || to - from < 6) continue;
    pen.line(pen.ink.soft, 2, [3, 2], [Math.max(from, pen.left), y + 11], [Math.min(to, pen.right), y + 11]);
  }
}

/** The symbol for each kind of disk operation. */
const DISK_MARKS = { 'disk.append': '▫', 'disk.write': '▫', 'disk.truncate': '◃', 'disk.sync': '▪', 'disk.sync-dir': '◆', 'disk.rename': '→', 'disk.remove': '×',
  'disk.create': '+', 'disk.link': '+', 'disk.allocate': '▹', 'disk.sync-start': '▸' };

/** The number of visible operations up to which a disk lane is legible. */
const DISK_MARKS_MAX = 400;

/** The limit for a run without disk trouble, where more marks would only hide the messages. */
const ROUTINE_DISK_MARKS_MAX = 16;

/**
 * Draws the disk lanes at `offset` above the nodes, and returns the number of operations in each. The
 * nodes of the violation are first. The remaining nodes are all shown or all hidden.
 */
function drawDiskLanes(pen, offset) {
  const { run } = pen.axis;
  const visible = run.diskOperations.filter((pos) => pen.xOf(pos) >= pen.left && pen.xOf(pos) <= pen.right);
  const lanes = [...pen.nodes].map(([id, { y }]) => ({ id, y, marks: visible.filter((pos) => run.events[pos].node === id) }));

  const limit = run.diskFaults.length ? DISK_MARKS_MAX : ROUTINE_DISK_MARKS_MAX;
  const showsAll = lanes.every(({ marks }) => marks.length <= limit);
  return lanes.map(({ id, y, marks }) => {
    const isShown = showsAll || (pen.page.isMarked(id) && marks.length <= Math.max(limit, 4 * ROUTINE_DISK_MARKS_MAX));
    return isShown && marks.length ? drawDiskLane(pen, marks, y - offset) : 0;
  });
}

/** Draws the operations in one disk lane, naming them where there is room. Returns their number. */
function drawDiskLane(pen, visible, y) {
  const { run } = pen.axis;
  pen.line(pen.ink.line, 1, [], [pen.left, y], [pen.right, y]);
  pen.c.font = `12px ${SANS}`;
  pen.c.textBaseline = 'middle';
  let reach = -Infinity;
  visible.forEach((pos, at) => {
    const { k, file, err } = run.events[pos];
    // Operations at nearly the same time are spread out, because their order matters.
    const x = Math.min(Math.max(pen.xOf(pos), reach + 7), pen.xOf(pos) + 28);
    reach = x;
    pen.c.fillStyle = err ? pen.ink.fault : pen.ink.ink;
    pen.c.fillText(DISK_MARKS[k], x - 3, y);
    const room = (at + 1 < visible.length ? pen.xOf(visible[at + 1]) : pen.right) - x;
    const text = `${k.slice(5)} ${file}`;
    if (room > 6 * text.length + 14) pen.label(text, x + 8, y, { color: pen.ink.soft, size: 10, rank: 5 });
  });
  return visible.length;
}
