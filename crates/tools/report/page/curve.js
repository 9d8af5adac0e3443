// When was the failure decided? Above the lanes is its probability, seen from each moment: the
// share of runs that fail in the same way if the random numbers change from then on.

/** The height of the curve with its margins. */
const CURVE = 62;

/** What the curve takes of the picture; nothing if the run was not explored. */
const heightOfCurve = ({ about }) => (about.explored ? CURVE : 0);

function drawCurve(pen, top) {
  const { explored } = pen.axis.run.about;
  if (!explored) return;
  const { c, ink } = pen;
  const y = (percent) => top + CURVE - 8 - (percent / 100) * (CURVE - 22);
  const points = explored.moments.map((moment) => ({ ...moment, x: pen.x(pen.axis.ofTime(moment.at)) }));
  for (const percent of [0, 100]) {
    pen.line(ink.line, 1, [], [pen.left, y(percent)], [pen.right, y(percent)]);
    pen.label(`${percent}%`, pen.right - 32, y(percent) - 7, { colour: ink.soft, rank: 15 });
  }
  // The interval of 95 % around the curve.
  c.fillStyle = ink.op;
  c.beginPath();
  points.forEach(({ x, high }) => c.lineTo(x, y(high)));
  points.toReversed().forEach(({ x, low }) => c.lineTo(x, y(low)));
  c.fill();
  pen.line(ink.pick, 2, [], ...points.map(({ x, percent }) => [x, y(percent)]));
  for (const { to, before, after } of explored.jumps) {
    const x = pen.x(pen.axis.ofTime(to));
    pen.line(ink.pick, 1, [2, 3], [x, y(100)], [x, pen.height]);
    pen.label(`${before}% → ${after}%`, x, y(after), { colour: ink.pick, bold: true, rank: 110,
      places: [[6, 10], [-6, -8], [6, -8], [-6, 10]] });
  }
  pen.label('P(fail)', pen.left + 4, top + 9, { colour: ink.soft, rank: 80, bare: true });
}

/** The jumps of the curve in words, each a way to its moment, and the random numbers that matter. */
function fillExplored(page) {
  const { explored } = page.run.about;
  find('#explored').hidden = !explored;
  if (!explored) return;
  find('#jumps').replaceChildren(...explored.jumps.map(({ from, to, before, after, seq, text }) => {
    const item = element('li');
    const button = element('button', `${exactTime(to)}  ${before}% → ${after}%: ${text}`, { type: 'button' });
    button.addEventListener('click', () => {
      const [begin, end] = [page.axis.ofTime(from), page.axis.ofTime(to)];
      page.show(begin - 5e6, end + 5e6);
      if (seq !== null) page.select(placeOf(page.run, seq));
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
