// Where do two runs part? The second one is drawn below the first, in the same view: what they have in
// common is pale, the first difference is a line, and a node is hatched while it is not the same in both.

/**
 * The other run of a comparison. What it does not have itself, such as the view, is that of the page;
 * both go by time, without pauses, so that coordinates mean the same in both.
 */
function readTwin(page, document) {
  const run = readRun(document);
  const twin = Object.create(page);
  const steps = run.steps.flatMap(({ place, operation }) => [place, operation?.end ?? -1]);
  const past = pastOf(run, [...placesOfReasons(run, run.about.why?.reasons ?? []), ...steps]);
  Object.assign(twin, { run, twin: page, letter: 'B', axis: new Axis(run, Infinity), past, near: faultsNear(run),
    hits: [], query: '', wanted: undefined, hasOrder: false, selected: -1,
    canvas: find('#other-lanes'), stage: find('#other') });
  // The lanes of both have the same order.
  twin.nodeOrder = () => page.nodeOrder().filter((id) => run.nodes.has(id));
  Object.defineProperty(twin, 'cursor', { get: () => placeAt(run, page.run.time[page.cursor] ?? 0) });
  page.axis.reach = twin.axis.reach = Math.max(page.axis.end, twin.axis.end);
  return twin;
}

/** Hatches the lane of each node for as long as its role or term is not that of the other run. */
function drawDifferences(pen) {
  const { page, ink } = pen;
  if (!page.twin) return;
  for (const [id, { y }] of pen.nodes) {
    for (const [from, to] of differences(page.run, page.twin.run, id)) {
      const end = Math.min(pen.x(to), pen.right);
      for (let x = Math.max(pen.x(from), pen.left); x < end; x += 7) {
        pen.line(ink.pick, 1, [], [x, y + 13], [Math.min(x + 10, end), y - 13]);
      }
    }
  }
}

/** The stretches of time in which a node is not the same in two runs. */
function differences(run, other, id) {
  const timesOf = (run) => (run.nodes.get(id) ?? []).map(({ place }) => run.time[place]);
  const times = [...new Set([...timesOf(run), ...timesOf(other)])].sort((one, next) => one - next);
  const at = (run, time) => {
    const state = run.nodes.has(id) && time <= run.end ? stateAfter(run, id, placeAt(run, time)) : undefined;
    return state && `${state.up} ${state.role} ${state.term}`;
  };
  const found = [];
  times.forEach((time, place) => {
    if (at(run, time) === at(other, time)) return;
    const end = times[place + 1] ?? Math.max(run.end, other.end);
    if (found.at(-1)?.[1] === time) found.at(-1)[1] = end;
    else found.push([time, end]);
  });
  return found;
}

/** Makes pale what both runs have in common, and marks where they part. */
function drawParting(pen) {
  const { page, ink, c } = pen;
  const { compared } = (page.letter === 'B' ? page.twin : page).run.about;
  if (!compared) return;
  const x = Math.min(pen.x(compared.at), pen.right);
  if (x > pen.left) {
    c.globalAlpha = 0.55;
    c.fillStyle = ink.paper;
    c.fillRect(pen.left, 20, x - pen.left, pen.height);
    c.globalAlpha = 1;
  }
  if (x < pen.left || x >= pen.right) return;
  pen.line(ink.pick, 2, [], [x, 16], [x, pen.height]);
  pen.label('first difference', x, 24, { colour: ink.pick, bold: true, rank: 130, places: [[-6, 0], [6, 0]] });
}

/** What the two runs have in common, and what follows from the first difference, in words. */
function fillCompared(page) {
  const { compared } = page.run.about;
  find('#compared').hidden = !compared;
  find('#other').hidden = !compared;
  find('#to-order').hidden = Boolean(compared);
  if (compared) find('#compared pre').textContent = compared.text;
}
