// Plots the whole run as the clients saw it: the latency of each operation and the throughput, with
// faults shaded. The plot also shows the violation and the range that the timeline covers.

/** The vertical extents of the two plots, in pixels. */
const LATENCY_PLOT = { top: 8, bottom: 58 };
const THROUGHPUT_PLOT = { top: 72, bottom: 100 };
const OVERVIEW_HEIGHT = 118;

function drawOverview(page) {
  const canvas = find('#overview');
  // The overview is hidden when printing.
  if (!canvas.clientWidth) return;
  const whole = { from: page.axis.begin, to: page.axis.end, ink: page.ink, axis: page.axis };
  const pen = new Pen(canvas, whole, OVERVIEW_HEIGHT);
  const { c, ink } = pen;
  // The plots don't depend on the visible range, so they are drawn once and then reused.
  const inputs = [canvas.width, ink, page.axis.at];
  if (inputs.every((input, at) => input === page.overview?.inputs[at])) {
    c.putImageData(page.overview.image, 0, 0);
  } else {
    drawOverviewFrame(pen, page.run);
    const [latency, throughput] = [drawLatency(pen, page.run), drawThroughput(pen, page.run)];
    pen.drawLabels();
    page.overview = { inputs, latency, throughput, image: c.getImageData(0, 0, canvas.width, canvas.height) };
  }
  const { violation } = page.run.about;
  if (violation) {
    const x = pen.x(pen.axis.ofTime(violation.at));
    pen.line(ink.bad, 2, [], [x, 2], [x, THROUGHPUT_PLOT.bottom]);
  }
  const [from, to] = [Math.max(pen.x(page.from), pen.left - 2), Math.min(pen.x(page.to), pen.right + 2)];
  c.strokeStyle = ink.ink;
  c.lineWidth = 1.25;
  c.strokeRect(from, 2, Math.max(4, to - from), THROUGHPUT_PLOT.bottom - 1);
}

/** Draws the faults and the time axis. */
function drawOverviewFrame(pen, run) {
  const { c, ink } = pen;
  const { bottom } = THROUGHPUT_PLOT;
  c.fillStyle = ink['fault-soft'];
  for (const [begin, last] of faultPeriods(run)) c.fillRect(pen.xOf(begin), 2, Math.max(1, pen.xOf(last) - pen.xOf(begin)), bottom - 2);
  c.fillStyle = ink.fault;
  for (const { begin } of run.faults) c.fillRect(pen.xOf(begin), 2, 1, 5);
  for (const [at, text] of pen.axis.marks(pen.page.from, pen.page.to, pen.right - pen.left)) {
    pen.line(ink.soft, 1, [], [pen.x(at), bottom], [pen.x(at), bottom + 4]);
    pen.label(text, pen.x(at) + 3, bottom + 10, { color: ink.soft, size: 10, inside: pen.right + 12 });
  }
  drawPauses(pen, 2, bottom, bottom + 10);
}

/** Returns the first and last position of each fault. A crash or a graceful stop lasts until its node is up again. */
function faultPeriods(run) {
  const isStop = ({ k, reason }) => k === 'node.crash' || (k === 'node.halt' && reason === 'stopped');
  const crashes = positionsWhere(run.events, isStop).map((begin) =>
    [begin, run.nodes.get(run.events[begin].node)?.find(({ pos, up }) => up && pos > begin)?.pos ?? run.count - 1]);
  return [...run.faults.filter(({ isUnused }) => !isUnused).map(({ begin, last }) => [begin, last]), ...crashes];
}

/** Draws a dot for each operation, at its invocation and its latency. Returns the number of dots. */
function drawLatency(pen, run) {
  const { c, ink } = pen;
  const { top, bottom } = LATENCY_PLOT;
  const ended = [...run.operations.values()].filter(({ end }) => end >= 0);
  // Latencies span several orders of magnitude, so the scale is logarithmic.
  const level = ({ begin, end }) => Math.log10(Math.max(1e3, run.time[end] - run.time[begin]));
  const low = Math.floor(ended.reduce((low, one) => Math.min(low, level(one)), ended.length ? Infinity : 6));
  const high = Math.ceil(ended.reduce((high, one) => Math.max(high, level(one)), low + 1));
  const y = (level) => bottom - ((level - low) / (high - low)) * (bottom - top);
  for (let at = low; at <= high; at += Math.ceil((high - low) / 4)) {
    pen.line(ink.line, 1, [], [pen.left, y(at)], [pen.right, y(at)]);
    drawScaleLabel(pen, clock.isReal ? duration(10 ** at) : String(10 ** at / 1e6), y(at));
  }
  drawPlotTitle(pen, 'latency', LATENCY_PLOT);
  if (!ended.length) pen.label('No client operation completed.', pen.left + 8, (top + bottom) / 2, { color: ink.soft });
  const radius = ended.length > 1000 ? 1.2 : 2;
  for (const [status, color] of [['fail', ink.failed], ['ok', ink.pick], ['info', ink.unknown]]) {
    c.globalAlpha = status === 'ok' ? 0.7 : 0.95;
    const size = radius + (status === 'info' ? 0.6 : 0);
    for (const one of ended.filter((one) => one.status === status)) {
      pen.dot(color, size, pen.xOf(one.begin), y(level(one)));
    }
  }
  c.globalAlpha = 1;
  return ended.length;
}

/** Draws the rate of successful operations. Returns the number of operations that it covers. */
function drawThroughput(pen, run) {
  const { c, ink, axis } = pen;
  const { top, bottom } = THROUGHPUT_PLOT;
  const succeeded = [...run.operations.values()].filter(({ status }) => status === 'ok');
  const bins = Math.max(10, Math.min(Math.floor((pen.right - pen.left) / 6), Math.floor(succeeded.length / 4)));
  const width = (axis.end - axis.begin) / bins;
  const counts = new Uint32Array(bins);
  for (const { end } of succeeded) counts[Math.min(bins - 1, Math.floor((axis.at[end] - axis.begin) / width))]++;
  const edge = (bin) => axis.begin + bin * width;
  const seconds = (bin) => Math.max(1e3, axis.timeAt(edge(bin + 1)) - axis.timeAt(edge(bin))) / 1e9;
  const rates = Array.from(counts, (count, bin) => (clock.isReal ? count / seconds(bin) : count));
  const peak = roundUp(Math.max(1, ...rates));
  const points = rates.flatMap((rate, bin) => [bin, bin + 1].map((at) => [pen.x(edge(at)), bottom - (rate / peak) * (bottom - top)]));
  c.fillStyle = ink.pick;
  c.globalAlpha = 0.25;
  c.beginPath();
  [[pen.left, bottom], ...points, [pen.right, bottom]].forEach((point) => c.lineTo(...point));
  c.fill();
  c.globalAlpha = 1;
  pen.line(ink.pick, 1, [], ...points);
  drawScaleLabel(pen, peak >= 1000 ? `${peak / 1000}k` : String(peak), top + 2);
  pen.line(ink.line, 1, [], [pen.left, top], [pen.right, top]);
  drawScaleLabel(pen, '0', bottom - 2);
  drawPlotTitle(pen, clock.isReal ? 'ops/s' : 'ops', THROUGHPUT_PLOT);
  return counts.reduce((sum, count) => sum + count, 0);
}

function drawScaleLabel({ c, ink, left }, text, y) {
  Object.assign(c, { font: `10px ${SANS}`, fillStyle: ink.soft, textAlign: 'right', textBaseline: 'middle' });
  c.fillText(text, left - 6, y);
  c.textAlign = 'left';
}

function drawPlotTitle({ c, ink }, text, { top, bottom }) {
  c.save();
  c.translate(16, (top + bottom) / 2);
  c.rotate(-Math.PI / 2);
  Object.assign(c, { font: `600 10px ${SANS}`, fillStyle: ink.soft, textAlign: 'center', textBaseline: 'middle' });
  c.fillText(text, 0, 0);
  c.restore();
}
