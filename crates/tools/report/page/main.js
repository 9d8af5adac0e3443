// How does the page begin? It unpacks the run, draws it, and goes where the address says.

/** Writes what is seen into the address, so that others can open the same spot. */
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
  if (parts.has('sel')) page.select(placeOf(page.run, Number(parts.get('sel'))));
  else if (parts.has('t')) page.moveTo(placeAt(page.run, Number(parts.get('t')) * 1e9));
}

/** What tests, and people with a console, may ask. */
function offer(page) {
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
    select: (seq) => page.select(placeOf(page.run, seq)),
    stateAt: (time) => Object.fromEntries(page.run.about.nodes.map((id) =>
      [id, stateAfter(page.run, id, placeAt(page.run, time))])),
    filter: (text) => page.filter(text),
  };
}

/** Draws the run, and goes where the address says. */
async function begin() {
  const { other, ...first } = await unpack(find('#run').textContent);
  const page = new Page(readRun(first), other);
  fillHeader(page);
  fillWhy(page);
  fillCompared(page);
  fillExplored(page);
  fillFaults(page);
  fillSelected(page);
  listenToKeys(page);
  listenToSearch(page);
  listenToButtons(page);
  listenToChoice(page);
  listenToMouse(page, page);
  if (page.twin) listenToMouse(page, page.twin);
  listenToOverview(page);
  readHash(page);
  page.draw();
  page.table.reveal(page.cursor);
  offer(page);
  new ResizeObserver(() => page.redraw()).observe(find('#stage'));
  matchMedia('(prefers-color-scheme: dark)').addEventListener('change', () => {
    page.ink = readInk();
    page.redraw();
  });
  document.documentElement.dataset.ready = performance.now().toFixed(0);
}

begin().catch((problem) => {
  find('#banner').textContent = `The run cannot be drawn: ${problem.message}. A browser of 2023 or later is needed.`;
  find('#banner').hidden = false;
  throw problem;
});
