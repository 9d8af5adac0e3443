// Highlights the violation in a color that is used for nothing else. Its steps are outlined, joined
// by lines, and numbered as in the side panel.

function drawViolation(pen, nodes, top) {
  const { axis, ink } = pen;
  const { violation } = axis.run.about;
  if (!violation) return;
  const marks = axis.run.steps.map((step) => markOf(pen, step, nodes)).filter(Boolean);
  separateMarks(marks);
  // The links would be hard to tell from the line that joins the linearization points.
  for (let at = 1; at < marks.length && !pen.page.showsPoints; at++) {
    const [one, next] = [marks[at - 1], marks[at]];
    // If this operation overlaps the next step, start the line where the next step begins.
    const from = [Math.min(one.to, next.from), one.y];
    if (one.step.operation && next.step.operation) drawLink(pen, from, [next.from, next.y]);
    else pen.line(ink.bad, 1.5, [2, 3], from, [next.from, next.y]);
  }
  marks.forEach((mark) => drawMark(pen, mark));
  const x = pen.x(axis.ofTime(violation.at));
  if (x < pen.left || x > pen.right) return;
  pen.line(ink.bad, 1.5, [], [x, top + 10], [x, pen.height - 4]);
  pen.label(`✗ ${violation.kind.replaceAll('-', ' ')} ${shortTime(violation.at)}`, x - 8, top,
    { fill: ink.bad, color: ink['bad-ink'], bold: true, size: 13, rank: 200, keep: true });
}

/** The distance between two numbers at which neither hides the other, in pixels. */
const MARK_DISTANCE = 21;

/** Moves the mark of an event to the left if a later one on its lane would hide it. */
function separateMarks(marks) {
  const limits = new Map();
  const events = marks.filter(({ step }) => !step.operation);
  for (const mark of events.sort((one, other) => other.step.pos - one.step.pos)) {
    mark.from = Math.min(mark.from, limits.get(mark.y) ?? Infinity);
    mark.to = mark.from;
    limits.set(mark.y, mark.from - MARK_DISTANCE);
  }
}

/**
 * Returns where a step is drawn: on its client's lane for an operation, or else on its node's lane.
 */
function markOf(pen, step, nodes) {
  const { run } = pen.axis;
  if (step.operation) {
    const lane = pen.laneOfClient(step.operation.client);
    return lane && { step, ...boxOf(pen, step.operation, lane) };
  }
  const event = run.events[step.pos];
  const lane = nodes.get(event.node) ?? pen.laneOfClient(event.client);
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

function drawMark(pen, { step, from, to, y, isOpen }) {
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
    text = leadWithFatalMessage(describe(axis.run, step.pos));
  }
  const x = operation ? Math.max(from, pen.left + 2) : from;
  drawNumber(pen, number, operation ? x - 5 : x, operation ? y - 13 : y);
  const offsets = operation ? [[8, -18], [-18, -18], [0, 18], [-12, 18]]
    : [[8, 19], [-8, 19], [8, -19], [-8, -19], [8, 33], [-8, 33]];
  pen.label(truncate(text, step === axis.run.steps.at(-1) ? 110 : 64), x, y, { color: ink.bad, bold: true, size: 12, rank: 140 - number / 100, offsets });
}

/** Draws a number in a circle, on top of the labels. */
function drawNumber(pen, number, x, y) {
  const { c, ink } = pen;
  pen.last.push(() => {
    c.fillStyle = ink.paper;
    c.beginPath();
    c.arc(x, y, 11, 0, 7);
    c.fill();
    c.fillStyle = ink.bad;
    c.beginPath();
    c.arc(x, y, 9, 0, 7);
    c.fill();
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
