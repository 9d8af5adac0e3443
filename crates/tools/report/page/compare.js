// Compares two runs. Run B is drawn below run A on the same time scale. Their common prefix is
// faded, a line marks the first difference, and a lane is hatched while the node's state differs.

/**
 * Creates the view state for run B. It inherits from `page`, so both runs pan and zoom together.
 * Idle periods aren't collapsed, which keeps the coordinates of the two runs aligned.
 */
function createTwin(page, document) {
  const run = readRun(document);
  const twin = Object.create(page);
  const steps = run.steps.flatMap(({ pos, operation }) => [pos, operation?.end ?? -1]);
  const causes = withCauses(run, [...reasonPositions(run), ...steps]);
  Object.assign(twin, { run, twin: page, letter: 'B', axis: new Axis(run, Infinity),
    causes, relatedFaults: activeFaults(run), hits: [],
    query: '', matches: undefined, showsPoints: false, selected: -1,
    canvas: find('#other-lanes'), stage: find('#other') });
  // Use the same lane order for both runs.
  twin.nodeOrder = () => page.nodeOrder().filter((id) => run.nodes.has(id));
  Object.defineProperty(twin, 'cursor', { get: () => posAtTime(run, page.run.time[page.cursor] ?? 0) });
  page.axis.reach = twin.axis.reach = Math.max(page.axis.end, twin.axis.end);
  return twin;
}

/** Hatches each lane while the node's role, term or liveness differs between the runs. */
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

/** Returns the time intervals in which a node's role, term or liveness differs between two runs. */
function differences(run, other, id) {
  const timesOf = (run) => (run.nodes.get(id) ?? []).map(({ pos }) => run.time[pos]);
  const times = [...new Set([...timesOf(run), ...timesOf(other)])].sort((one, next) => one - next);
  const at = (run, time) => {
    const state = run.nodes.has(id) && time <= run.end ? stateAfter(run, id, posAtTime(run, time)) : undefined;
    return state && `${state.up} ${state.role} ${state.term}`;
  };
  const found = [];
  times.forEach((time, pos) => {
    if (at(run, time) === at(other, time)) return;
    const end = times[pos + 1] ?? Math.max(run.end, other.end);
    if (found.at(-1)?.[1] === time) found.at(-1)[1] = end;
    else found.push([time, end]);
  });
  return found;
}

/** Fades the common prefix and marks the first difference. */
function drawDivergence(pen) {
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
  pen.label('first difference', x, 24, { color: ink.pick, bold: true, rank: 130, offsets: [[-6, 0], [6, 0]] });
}

/** Shows the text diff in the side panel if two runs are being compared. */
function renderCompared(page) {
  const { compared } = page.run.about;
  find('#compared').hidden = !compared;
  find('#other').hidden = !compared;
  find('#to-order').hidden = Boolean(compared);
  if (compared) find('#compared pre').textContent = compared.text;
}
