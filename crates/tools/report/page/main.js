// The entry point: decodes the run, draws it, and restores the view from the URL fragment.

/** Saves the view in the URL fragment, so that it can be shared as a link. */
function writeHash(page) {
  const parts = { t: exactTime(page.run.time[page.cursor] ?? 0).slice(0, -1), view: page.view };
  if (page.selected >= 0) parts.sel = page.run.events[page.selected].seq;
  if (page.query) parts.q = page.query;
  history.replaceState(null, '', `#${new URLSearchParams(parts)}`);
}

function readHash(page) {
  const parts = new URLSearchParams(location.hash.slice(1));
  if (parts.has('q')) {
    find('#query').value = parts.get('q');
    find('#query').dispatchEvent(new Event('input'));
  }
  if (['story', 'core', 'all'].includes(parts.get('view'))) page.setView(parts.get('view'));
  if (parts.has('sel')) page.select(posOfSeq(page.run, Number(parts.get('sel'))));
  else if (parts.has('t')) page.moveTo(posAtTime(page.run, Number(parts.get('t')) * 1e9));
}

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
    get hits() {
      return page.hits.length;
    },
    /** Draws the report, and returns a summary of what was drawn. */
    draw() {
      page.draw();
      const { pen, points, disk } = page.drawn;
      const ticks = page.axis.marks(page.from, page.to, pen.right - pen.left).map(([at, text]) => [pen.x(at), text]);
      const { latency, throughput } = page.overview ?? {};
      return { labels: pen.placed, ticks, points, disk, latency, throughput, shaded: faultPeriods(page.run), lanes: [...pen.clients.keys()],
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
  readHash(page);
  page.draw();
  page.revealInvolvedNodes();
  page.table.reveal(page.cursor);
  exposeApi(page);
  new ResizeObserver(() => page.redraw()).observe(find('#stage'));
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
