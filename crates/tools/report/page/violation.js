// Highlights the violation in a color that is used for nothing else. Its steps are outlined, joined
// by lines, and numbered as in the side panel.

function drawViolation(pen, nodes, top) {
  const { axis, ink } = pen;
  if (!axis.run.about.violation) return;
  const marks = axis.run.steps.map((step) => markOf(pen, step, nodes)).filter(Boolean);
  placeNumbers(pen, marks);
  // The links would be hard to tell from the line that joins the linearization points.
  for (let at = 1; at < marks.length && !pen.page.showsPoints; at++) {
    const [one, next] = [marks[at - 1], marks[at]];
    // If this operation overlaps the next step, start the line where the next step begins.
    const from = [Math.min(one.to, next.from), one.y];
    if (one.step.operation && next.step.operation) drawLink(pen, from, [next.from, next.y]);
    else pen.line(ink.bad, 1.5, [2, 3], from, [next.from, next.y]);
  }
  marks.forEach((mark) => drawMark(pen, mark));
  drawMoment(pen, top);
}

/**
 * Draws a line at the time of the violation, below a label at the height `top`.
 * @param {Pen} pen
 * @param {number} top
 */
function drawMoment(pen, top) {
  const { axis, ink } = pen;
  const { violation } = axis.run.about;
  const x = pen.x(axis.ofTime(violation.at));
  if (x < pen.left || x > pen.right) return;
  pen.line(ink.bad, 1.5, [], [x, top + 10], [x, pen.height - 4]);
  pen.label(`✗ ${violation.kind.replaceAll('-', ' ')} ${shortTime(violation.at)}`, x - 8, top,
    { fill: ink.bad, color: ink['bad-ink'], bold: true, size: 13, rank: 200, keep: true });
}

/** The distance between two numbers at which neither hides the other, in pixels. */
const MARK_DISTANCE = 21;

/** Places the number of each mark at its start, or further left if a later one would hide it. */
function placeNumbers(pen, marks) {
  const limits = new Map();
  for (const mark of [...marks].sort((one, other) => other.from - one.from || other.step.pos - one.step.pos)) {
    const { operation } = mark.step;
    const start = operation ? Math.max(mark.from, pen.left + 2) : mark.from;
    mark.x = Math.min(start, limits.get(mark.y) ?? Infinity);
    limits.set(mark.y, mark.x - MARK_DISTANCE);
    // An event has no box, so the lines that join the steps end at its number.
    if (!operation) Object.assign(mark, { from: mark.x, to: mark.x });
  }
}

/**
 * Returns where a step is drawn: on its client's lane for an operation, or else on its node's lane.
 * The start of a wait for several nodes is on the lane of the first.
 */
function markOf(pen, step, nodes) {
  const { run } = pen.axis;
  if (step.operation) {
    const lane = pen.laneOfClient(step.operation.client);
    return lane && { step, ...boxOf(pen, step.operation, lane) };
  }
  const event = run.events[step.pos];
  const lane = nodes.get(event.node) ?? pen.laneOfClient(event.client) ?? (event.healthy && nodes.get(event.healthy[0]));
  const x = pen.xOf(step.pos);
  return lane && { step, from: x, to: x, y: lane.y };
}

function drawLink(pen, [x, y], [toX, toY]) {
  const { c, ink } = pen;
  const bend = Math.max(14, Math.abs(toX - x) / 3);
  c.strokeStyle = ink.bad;
  c.lineWidth = 2.5;
  c.beginPath();
  c.moveTo(x, y);
  c.bezierCurveTo(x + bend, y, toX - bend, toY, toX, toY);
  c.stroke();
}

function drawMark(pen, { step, from, to, x, y, isOpen }) {
  const { c, ink, axis } = pen;
  if (to < pen.left || from > pen.right) return;
  const { operation, number } = step;
  let text = '';
  if (operation) {
    drawBox(pen, operation, { from, to, y, isOpen });
    drawServed(pen, operation, y);
    c.strokeStyle = ink.bad;
    c.lineWidth = 2.5;
    c.strokeRect(from, y - 8, Math.min(to, pen.right + 20) - from, 16);
    text = `${operation.id} ${formatCall(operation)}${formatResult(operation)}`;
  } else {
    text = leadWithFatalMessage(describeStep(axis.run, step.pos));
  }
  drawNumber(pen, number, operation ? x - 5 : x, operation ? y - 13 : y);
  const offsets = operation ? [[8, -18], [-18, -18], [0, 18], [-12, 18]]
    : [[13, 19], [-13, 19], [13, -19], [-13, -19], [13, 33], [-13, 33]];
  const isDecisive = step === pen.page.decisiveStep;
  const rank = isDecisive ? 141 : 140 - number / 100;
  pen.label(truncate(text, isDecisive ? 100 : 64), x, y, { color: ink.bad, bold: true, size: 12, rank, offsets, keep: true });
}

/** Draws a number in a circle, and keeps the labels away from it. */
function drawNumber(pen, number, x, y) {
  const { c, ink } = pen;
  pen.taken.push([x - 10, y - 10, x + 10, y + 10]);
  pen.last.push(() => {
    pen.dot(ink.paper, 11, x, y);
    pen.dot(ink.bad, 9, x, y);
    c.fillStyle = ink['bad-ink'];
    c.font = `700 11px ${SANS}`;
    c.textAlign = 'center';
    c.fillText(number, x, y + 1);
    c.textAlign = 'left';
  });
}

/** Connects an operation to the node that received its last attempt and the node that responded. */
function drawServed(pen, operation, y) {
  const lane = (id) => pen.nodes.get(id);
  const last = operation.attempts.at(-1);
  const receiver = last && lane(last.node);
  const responder = lane(operation.node);
  if (receiver) pen.line(pen.ink.bad, 1.5, [], [pen.xOf(last.pos), y - 9], [pen.xOf(last.pos), receiver.y + 9]);
  if (responder) pen.line(pen.ink.bad, 1.5, [4, 3], [pen.xOf(operation.end), responder.y + 9], [pen.xOf(operation.end), y - 9]);
}
