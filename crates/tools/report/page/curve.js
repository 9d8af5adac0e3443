// Draws the failure probability above the lanes. At each time, this is the fraction of runs that
// fail in the same way if the random choices change from then on.

/** The height of the curve in pixels, including its margins. */
const CURVE_HEIGHT = 62;

/** Returns the vertical space for the curve, which is 0 if the run was not explored. */
const heightOfCurve = ({ about }) => (about.explored ? CURVE_HEIGHT : 0);

function drawCurve(pen, top) {
  const { explored } = pen.axis.run.about;
  if (!explored) return;
  const { c, ink } = pen;
  const y = (percent) => top + CURVE_HEIGHT - 8 - (percent / 100) * (CURVE_HEIGHT - 22);
  const points = explored.moments.map((moment) => ({ ...moment, x: pen.x(pen.axis.ofTime(moment.at)) }));
  for (const percent of [0, 100]) {
    pen.line(ink.line, 1, [], [pen.left, y(percent)], [pen.right, y(percent)]);
    pen.label(`${percent}%`, pen.right - 32, y(percent) - 7, { color: ink.soft, rank: 15 });
  }
  // Shade the 95% confidence interval.
  c.fillStyle = ink.op;
  c.beginPath();
  points.forEach(({ x, high }) => c.lineTo(x, y(high)));
  points.toReversed().forEach(({ x, low }) => c.lineTo(x, y(low)));
  c.fill();
  pen.line(ink.pick, 2, [], ...points.map(({ x, percent }) => [x, y(percent)]));
  for (const { to, before, after } of explored.jumps) {
    const x = pen.x(pen.axis.ofTime(to));
    pen.line(ink.pick, 1, [2, 3], [x, y(100)], [x, pen.height]);
    pen.label(`${before}% → ${after}%`, x, y(after), { color: ink.pick, bold: true, rank: 110,
      offsets: [[6, 10], [-6, -8], [6, -8], [-6, 10]] });
  }
  pen.label('P(fail)', pen.left + 4, top + 9, { color: ink.soft, rank: 80, bare: true });
}

/**
 * Fills the side panel with links to the curve's jumps, and the failure rate per source of
 * randomness.
 */
function renderExplored(page) {
  const { explored } = page.run.about;
  find('#explored').hidden = !explored;
  if (!explored) return;
  find('#jumps').replaceChildren(...explored.jumps.map(({ from, to, before, after, seq, text }) => {
    const item = element('li');
    const button = element('button', `${shortTime(to)}  ${before}% → ${after}%: ${text}`, { type: 'button' });
    button.addEventListener('click', () => {
      const [begin, end] = [page.axis.ofTime(from), page.axis.ofTime(to)];
      page.show(begin - 5e6, end + 5e6);
      if (seq !== null) page.select(posOfSeq(page.run, seq));
    });
    item.append(button);
    return item;
  }));
  find('#parts').replaceChildren(...explored.parts.map(([name, percent]) => {
    const row = element('tr');
    row.append(element('th', name, { scope: 'row' }), element('td', `${percent}%`));
    return row;
  }));
}
