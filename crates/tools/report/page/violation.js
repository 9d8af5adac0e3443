// What went wrong? The one colour of the page that nothing else has: outlines, numbers that the text
// beside the picture repeats, a thick line from step to step, and a filled label.

function drawViolation(pen, nodes, clients, top) {
  const { axis, ink } = pen;
  const { violation } = axis.run.about;
  if (!violation) return;
  const marks = axis.run.steps.map((step) => markOf(pen, step, nodes, clients)).filter(Boolean);
  for (let at = 1; at < marks.length; at++) {
    const [one, next] = [marks[at - 1], marks[at]];
    // An operation that is still open when the next step begins is left there.
    const from = [Math.min(one.to, next.from), one.y];
    if (one.step.operation && next.step.operation) drawLink(pen, from, [next.from, next.y]);
    else pen.line(ink.bad, 1.5, [2, 3], from, [next.from, next.y]);
  }
  marks.forEach((mark) => drawMark(pen, mark));
  const x = pen.x(axis.ofTime(violation.at));
  if (x < pen.left || x > pen.right) return;
  pen.line(ink.bad, 1.5, [], [x, top + 10], [x, pen.height - 4]);
  pen.label(`✗ ${violation.kind.replaceAll('-', ' ')} ${shortTime(violation.at)}`, x - 8, top,
    { fill: ink.bad, colour: ink['bad-ink'], bold: true, size: 13, rank: 200, keep: true });
}

/** Where a step is drawn: an operation at its client, an event at its node. */
function markOf(pen, step, nodes, clients) {
  const { run } = pen.axis;
  if (step.operation) {
    const lane = clients.get(step.operation.client);
    return lane && { step, ...boxOf(pen, step.operation, lane) };
  }
  const event = run.events[step.place];
  const lane = nodes.get(event.node) ?? clients.get(event.client);
  const x = pen.xOf(step.place);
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
    c.strokeRect(from, y - 9, Math.min(to, pen.right + 20) - from, 18);
    text = `${operation.id} ${asked(operation)}${answered(operation)}`;
  } else {
    text = what(axis.run, step.place);
  }
  if (pen.page.hasOrder) return;
  const x = operation ? Math.max(from, pen.left + 2) : from;
  drawNumber(pen, number, x, operation ? y - 9 : y);
  const places = operation ? [[12, -18], [-12, -18], [12, 18], [-12, 18]]
    : [[8, 19], [-8, 19], [8, -19], [-8, -19], [8, 33], [-8, 33]];
  pen.label(cut(text, 64), x, y, { colour: ink.bad, bold: true, size: 12, rank: 140 - number / 100, places });
}

/** The number of a step, on a disc. */
function drawNumber(pen, number, x, y, colour = pen.ink.bad) {
  const { c, ink } = pen;
  pen.last.push(() => {
    c.fillStyle = ink.paper;
    c.beginPath();
    c.arc(x, y, 11, 0, 7);
    c.fill();
    c.fillStyle = colour;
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

/** Lines from an operation to the node that was asked, and back from the one that answered. */
function drawServed(pen, operation, y) {
  const lane = (id) => pen.nodes.get(id);
  const last = operation.tries.at(-1);
  const asked = last && lane(last.node);
  const answered = lane(operation.node);
  if (asked) pen.line(pen.ink.bad, 1.5, [], [pen.xOf(last.place), y - 9], [pen.xOf(last.place), asked.y + 9]);
  if (answered) pen.line(pen.ink.bad, 1.5, [4, 3], [pen.xOf(operation.end), answered.y + 9], [pen.xOf(operation.end), y - 9]);
}
