// What did the clients ask, and what were the answers? One lane per client, a box from the invocation
// to the return; a box that is open at its right end may still take effect.

function drawOperations(pen, clients) {
  const { page } = pen;
  for (const operation of pen.axis.run.operations.values()) {
    const lane = clients.get(operation.client);
    if (!lane || page.stepOf(operation)) continue;
    const box = boxOf(pen, operation, lane);
    if (box.to < pen.left || box.from > pen.right) continue;
    const isOther = page.key && keyText(operation.asked.key) !== page.key;
    pen.c.globalAlpha = isOther ? 0.4 : 1;
    drawBox(pen, operation, box);
    pen.c.globalAlpha = 1;
    const text = asked(operation) + answered(operation);
    const inside = Math.min(box.to, pen.right) - 2;
    const from = Math.max(box.from, pen.left) + 4;
    if (inside - from > 30 && !isOther) pen.label(text, from, lane.y, { inside, rank: 5, bare: true });
  }
}

/** Where the box of an operation is. */
function boxOf(pen, { begin, end, how }, lane) {
  const isOpen = how === 'info' || how === 'open';
  const from = pen.xOf(begin);
  const to = isOpen ? pen.right + 20 : pen.xOf(end);
  return { from, to: Math.max(to, from + 2), y: lane.y, isOpen };
}

function drawBox(pen, { how }, { from, to, y, isOpen }) {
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
  if (how === 'fail') pen.line(ink['op-line'], 1, [], [from, y], [to, y]);
}

/** Names a key as the list of keys does. */
const keyText = (key) => (typeof key === 'object' ? `0x${key?.hex}` : String(key));

/**
 * The longest beginning of the history that one store can explain: one order of its operations, as
 * numbers on a line, each with what the key holds then. The answer that comes next has no place.
 */
function drawOrder(pen, clients) {
  const { run } = pen.axis;
  const { order, next } = run.about.proof;
  const key = valueText(run.operations.get(next)?.asked.key);
  const points = [];
  let x = -Infinity;
  order.forEach(([id, held], at) => {
    const operation = run.operations.get(id);
    const lane = operation && clients.get(operation.client);
    if (!lane) return;
    // Each takes effect between its invocation and its return, after the one before it.
    const box = boxOf(pen, operation, lane);
    x = Math.min(Math.max(box.from + 6, x + 9), Math.max(box.to - 3, box.from + 6));
    points.push([x, lane.y]);
    drawNumber(pen, at + 1, x, lane.y, pen.ink.pick);
    pen.label(`${key} = ${valueText(held)}`, x, lane.y,
      { colour: pen.ink.pick, bold: true, rank: 120, places: [[11, 18], [-11, 18], [11, -18]] });
  });
  if (points.length > 1) pen.line(pen.ink.pick, 2, [], ...points);
  const last = run.operations.get(next);
  const lane = last && clients.get(last.client);
  if (!lane) return;
  const { from, to } = boxOf(pen, last, lane);
  for (let x = from; x < to; x += 6) pen.line(pen.ink.bad, 1.5, [], [x, lane.y + 8], [Math.min(x + 8, to), lane.y - 8]);
  pen.label('no place for this answer', from, lane.y, { colour: pen.ink.bad, bold: true, size: 12, rank: 150,
    places: [[-10, 0], [0, 18], [0, -18]] });
}
