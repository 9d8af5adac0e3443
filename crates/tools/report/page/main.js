// The entry point: decodes the run, draws it, and restores the view from the URL fragment.

/** Exposes `window.squall` for the browser tests and the developer console. */
function exposeApi(page) {
  window.squall = {
    events: page.run.events,
    get viewport() {
      return { from: page.axis.timeAt(page.from), to: page.axis.timeAt(page.to) };
    },
    get selected() {
      return page.run.events[page.selected]?.seq;
    },
    /** The event whose state the panes show. On the opening screen, it is that of the violation. */
    get cursor() {
      return page.run.events[page.cursor];
    },
    get hits() {
      return page.hits.length;
    },
    get isAddressStale() {
      return page.address.timer !== undefined;
    },
    get sides() {
      return Object.fromEntries(sidesAt(page.run, page.cursor));
    },
    /** The nodes and clients whose lanes aren't scrolled out of view. */
    get lanesInView() {
      const { drawn: { pen }, stage: { scrollTop, clientHeight } } = page;
      const isInView = ({ y } = {}) => y > scrollTop + AXIS_HEIGHT && y < scrollTop + clientHeight;
      const { nodes, clients } = page.run.about;
      return [...nodes, ...clients].filter((id) => isInView(pen.nodes.get(id) ?? pen.laneOfClient(id)));
    },
    /** Draws the report, and returns a summary of what was drawn. */
    draw() {
      page.draw();
      const { pen, points, disk } = page.drawn;
      const ticks = page.axis.marks(page.from, page.to, pen.right - pen.left).map(([at, text]) => [pen.x(at), text]);
      const { latency, throughput } = page.overview ?? {};
      return { labels: pen.placed, cutOff: pen.cutOff, ticks, points, disk, latency, throughput, shaded: faultPeriods(page.run),
        programs: page.run.programs.length };
    },
    xOf: (seq) => page.drawn.pen.xOf(posOfSeq(page.run, seq)),
    show: (from, to) => page.show(page.axis.ofTime(from), page.axis.ofTime(to)),
    termColor,
    select: (seq) => page.select(posOfSeq(page.run, seq)),
    stateAt: (time) => Object.fromEntries(page.run.about.nodes.map((id) =>
      [id, stateAfter(page.run, id, posAtTime(page.run, time))])),
    filter: (text) => page.filter(text),
  };
}

async function main() {
  const page = new Page(readRun(await unpack(find('#run').textContent)));
  renderHeader(page);
  renderWhy(page);
  renderAccount(page);
  renderRecipe(page);
  renderServer(page);
  renderFaults(page);
  renderClients(page);
  renderLegend(page);
  bindKeys(page);
  bindSearch(page);
  bindButtons(page);
  bindKeySelector(page);
  bindMouse(page);
  bindOverview(page);
  page.address.read(location.href);
  exposeApi(page);
  new ResizeObserver(() => page.redraw()).observe(find('#stage'));
  find('#stage').addEventListener('scroll', () => page.redraw());
  matchMedia('(prefers-color-scheme: dark)').addEventListener('change', () => {
    page.ink = readColors();
    page.redraw();
  });
  document.documentElement.dataset.ready = performance.now().toFixed(0);
}

main().catch((error) => {
  // These are the most recent features that the script uses.
  const isSupported = 'DecompressionStream' in window && 'toSorted' in Array.prototype;
  const advice = isSupported ? 'Either the file is damaged, or this is a bug in Squall.' : 'The report needs a browser from 2023 or later.';
  find('#banner').textContent = `Cannot display this run: ${error.message}. ${advice}`;
  find('#banner').hidden = false;
  throw error;
});
