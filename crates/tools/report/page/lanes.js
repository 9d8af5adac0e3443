// What was each node at each moment? One lane per node: the bar is its role, the colour its term,
// the dashes below it are entries that its disk does not hold yet.

/** Half the thickness of the bar of a role. */
const THICK = { leader: 8, candidate: 6, 'pre-candidate': 5, follower: 3, learner: 3 };

/** Half the thickness of what a node is; 0 for one that is down. */
function thickness(state) {
  return state?.up ? THICK[state.role] ?? 3 : 0;
}

/** Stretches of the states of a node that are alike in the eyes of `same`, within the view. */
function* stretches(pen, states, same) {
  const { count } = pen.axis.run;
  for (let at = 0; at < states.length; ) {
    let next = at + 1;
    while (next < states.length && same(states[at], states[next])) next++;
    const from = pen.xOf(states[at].place);
    const to = next < states.length ? pen.xOf(states[next].place) : pen.xOf(count - 1);
    if (to >= pen.left && from <= pen.right) yield { state: states[at], from, to, isFirst: at === 0 };
    at = next;
  }
}

function drawLane(pen, id, y) {
  const states = pen.axis.run.nodes.get(id);
  const isSame = (one, other) => one.up === other.up && one.role === other.role
    && one.term === other.term && one.inc === other.inc;
  let shown = 0;
  for (const part of stretches(pen, states, isSame)) {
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
  const half = thickness(state);
  const width = Math.max(1, to - from);
  c.fillStyle = termColour(state.term);
  if (state.role === 'learner') {
    c.strokeStyle = c.fillStyle;
    c.lineWidth = 1.5;
    c.strokeRect(from, y - half, width, 2 * half);
    return;
  }
  c.globalAlpha = state.role === 'follower' ? 0.75 : 1;
  c.fillRect(from, y - half, width, 2 * half);
  c.globalAlpha = 1;
  if (!state.role.endsWith('candidate')) return;
  c.save();
  c.beginPath();
  c.rect(from, y - half, width, 2 * half);
  c.clip();
  for (let x = from - 2 * half; x < to; x += 6) {
    pen.line(pen.ink.paper, 2, [], [x, y + half], [x + 2 * half, y - half]);
  }
  c.restore();
}

/** The number of a term is written where it begins, and at the left end of the view. */
function labelRole(pen, part, from, to, y, shown) {
  const { state } = part;
  const room = to - from;
  if (!state.up) {
    const text = room > 130 ? `✖ ${state.down}` : '✖';
    pen.label(text, from + 3, y, { colour: pen.ink.fault, bold: true, rank: 30 });
    return;
  }
  if (state.role === 'leader') {
    const text = room > 90 ? `★ LEADER T${state.term}` : room > 34 ? `★T${state.term}` : '';
    if (text) pen.label(text, from + 5, y, { colour: '#10131a', bold: true, rank: 60, bare: true });
    else pen.label(`★T${state.term}`, from, y - 15, { rank: 40, bold: true });
  } else if (state.term !== shown && state.term) {
    pen.label(`T${state.term}`, from + 2, y - 11, { rank: 10, colour: pen.ink.soft });
  }
  if (state.inc && part.from >= pen.left && state.place && isStart(pen, state.place)) {
    pen.label(`start ${state.inc + 1}`, from + 2, y + 14, { rank: 12, colour: pen.ink.soft });
  }
}

const isStart = (pen, place) => pen.axis.run.events[place].k === 'node.start';

/** Dashes below the bar while the log in memory is longer than the one on the disk. */
function drawPending(pen, states, y) {
  const isPending = (state) => state.up && state.last[0] > state.synced;
  for (const { state, from, to } of stretches(pen, states, (a, b) => isPending(a) === isPending(b))) {
    // The usual wait for a sync is no news in a view of seconds.
    if (!isPending(state) || to - from < 6) continue;
    pen.line(pen.ink.soft, 2, [3, 2], [Math.max(from, pen.left), y + 11], [Math.min(to, pen.right), y + 11]);
  }
}
