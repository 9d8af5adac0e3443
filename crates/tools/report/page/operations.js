// Draws one lane per client, with a box for each operation from invocation to completion. An
// operation with an unknown outcome extends to the right edge, because it may still take effect.

function drawOperations(pen, clients) {
  const { page } = pen;
  for (const operation of pen.axis.run.operations.values()) {
    const lane = clients.get(operation.client);
    if (!lane || page.stepOf(operation)) continue;
    const box = boxOf(pen, operation, lane);
    if (box.to < pen.left || box.from > pen.right) continue;
    const isOther = page.key && keyText(operation.invocation.key) !== page.key;
    pen.c.globalAlpha = isOther ? 0.4 : 1;
    drawBox(pen, operation, box);
    pen.c.globalAlpha = 1;
    const text = formatCall(operation) + formatResult(operation);
    const inside = Math.min(box.to, pen.right) - 2;
    const from = Math.max(box.from, pen.left) + 4;
    if (inside - from > 30 && !isOther) pen.label(text, from, lane.y, { inside, rank: 5, bare: true });
  }
}

/** Returns the bounds of an operation's box. */
function boxOf(pen, { begin, end, status }, lane) {
  const isOpen = status === 'info' || status === 'open';
  const from = pen.xOf(begin);
  const to = isOpen ? pen.right + 20 : pen.xOf(end);
  return { from, to: Math.max(to, from + 2), y: lane.y, isOpen };
}

function drawBox(pen, { status }, { from, to, y, isOpen }) {
  const { c, ink } = pen;
  [from, to] = [Math.max(from, pen.left - 9), Math.min(to, pen.right + 9)];
  const alpha = c.globalAlpha;
  c.fillStyle = ink.op;
  if (isOpen) c.globalAlpha = alpha * 0.45;
  c.fillRect(from, y - 8, to - from, 16);
  c.globalAlpha = alpha;
  if (to - from < 4) return;
  c.setLineDash(isOpen ? [4, 3] : []);
  c.lineWidth = 1;
  c.strokeStyle = ink['op-line'];
  c.strokeRect(from, y - 8, to - from, 16);
  c.setLineDash([]);
  if (status === 'fail') pen.line(ink['op-line'], 1, [], [from, y], [to, y]);
}

/** Formats a key as it appears in the key selector. */
const keyText = (key) => (typeof key === 'object' ? `0x${key?.hex}` : String(key));

/**
 * Draws the longest linearizable prefix of the history: numbered linearization points joined by a
 * line, each with the key's value afterwards. The first operation that can't be linearized is
 * hatched.
 */
function drawLinearization(pen, clients) {
  const { run } = pen.axis;
  const { order, next } = run.about.proof;
  const key = valueText(run.operations.get(next)?.invocation.key);
  const points = [];
  let x = -Infinity;
  order.forEach(([id, held], at) => {
    const operation = run.operations.get(id);
    const lane = operation && clients.get(operation.client);
    if (!lane) return;
    // Place each point within its operation's box and, if possible, after the previous point.
    const box = boxOf(pen, operation, lane);
    x = Math.min(Math.max(box.from + 6, x + 9), Math.max(box.to - 3, box.from + 6));
    points.push([x, lane.y]);
    drawNumber(pen, at + 1, x, lane.y, pen.ink.pick);
    pen.label(`${key} = ${valueText(held)}`, x, lane.y,
      { color: pen.ink.pick, bold: true, rank: 120, offsets: [[11, 18], [-11, 18], [11, -18]] });
  });
  if (points.length > 1) pen.line(pen.ink.pick, 2, [], ...points);
  const last = run.operations.get(next);
  const lane = last && clients.get(last.client);
  if (!lane) return;
  const { from, to } = boxOf(pen, last, lane);
  for (let x = from; x < to; x += 6) pen.line(pen.ink.bad, 1.5, [], [x, lane.y + 8], [Math.min(x + 8, to), lane.y - 8]);
  pen.label('cannot be linearized', from, lane.y, { color: pen.ink.bad, bold: true, size: 12, rank: 150,
    offsets: [[-10, 0], [0, 18], [0, -18]] });
}
