// Draws the overview of the whole run: event density, faults, the violation and the visible range.

function drawOverview(page) {
  const canvas = find('#overview');
  // The overview is hidden when printing.
  if (!canvas.clientWidth) return;
  const whole = { ...page, from: page.axis.begin, to: page.axis.end, ink: page.ink, axis: page.axis };
  const pen = new Pen(canvas, whole, 46);
  const { c, ink } = pen;
  const step = 3;
  const columns = new Uint32Array(Math.ceil((pen.right - pen.left) / step) + 1);
  for (let pos = 0; pos < page.run.count; pos++) {
    columns[Math.floor((pen.xOf(pos) - pen.left) / step)]++;
  }
  const peak = columns.reduce((one, other) => Math.max(one, other), 1);
  c.fillStyle = ink['fault-soft'];
  for (const fault of page.run.faults.filter((fault) => fault.lasts)) {
    c.fillRect(pen.xOf(fault.begin), 4, Math.max(1, pen.xOf(fault.last) - pen.xOf(fault.begin)), 38);
  }
  c.fillStyle = ink.message;
  columns.forEach((count, at) => {
    const height = Math.ceil(Math.sqrt(count / peak) * 32);
    if (count) c.fillRect(pen.left + at * step, 42 - height, step - 1, height);
  });
  for (const fault of page.run.faults) {
    c.fillStyle = ink.fault;
    c.fillRect(pen.xOf(fault.begin), 2, 1.5, 5);
  }
  const { violation } = page.run.about;
  if (violation) {
    const x = pen.x(pen.axis.ofTime(violation.at));
    pen.line(ink.bad, 3, [], [x, 0], [x, 46]);
  }
  c.strokeStyle = ink.ink;
  c.lineWidth = 1.5;
  const [from, to] = [pen.x(page.from), pen.x(page.to)];
  c.strokeRect(from, 1, Math.max(4, to - from), 44);
  c.fillStyle = ink.soft;
  c.font = `12px ${SANS}`;
  c.textBaseline = 'middle';
  c.fillText('whole run', 8, 23);
}
