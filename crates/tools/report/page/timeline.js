// Lays out and draws the timeline. From top to bottom, it shows the axis, faults, nodes and
// clients. The most important elements are drawn last, so that they end up on top.

/** The width of the left margin that holds the lane names, in pixels. */
const GUTTER = 76;
const FAULT_ROWS_MAX = 4;
const OPERATOR_HEIGHT = 30;
const AXIS_HEIGHT = 22;

/** The room above and below the middle of a lane that its labels need, in pixels. */
const LANE_MARGIN = 26;

function drawTimeline(page) {
  const { run, canvas, stage } = page;
  const clients = page.clients();
  const probe = { axis: page.axis, left: GUTTER, right: canvas.clientWidth - 12 };
  probe.xOf = (pos) => GUTTER + ((page.axis.at[pos] - page.from) / (page.to - page.from)) * (probe.right - GUTTER);
  const faults = rowsOfFaults(probe, FAULT_ROWS_MAX);
  const faultsEnd = 26 + faults.count * 18;
  const top = faultsEnd + (run.about.violation ? 24 : 4);
  const operatorHeight = run.programs.length ? OPERATOR_HEIGHT : 0;
  const room = stage.clientHeight - top - 10 - operatorHeight;
  const [gap, step] = heightsOf(room, run.about.nodes.length, clients.length);
  const nodesEnd = top + gap * run.about.nodes.length;
  const height = Math.max(stage.clientHeight, nodesEnd + operatorHeight + clients.length * step + 8);

  const pen = new Pen(canvas, page, height);
  const order = page.nodeOrder();
  pen.nodes = new Map(order.map((id, at) => [id, { y: top + gap * (at + 0.45) }]));
  pen.clients = new Map(clients.map((id, at) => [id, { y: nodesEnd + operatorHeight + step * (at + 0.65) }]));
  pen.operator = operatorHeight ? [['operator', { y: nodesEnd + operatorHeight * 0.65 }]] : [];
  pen.hasRoomyLanes = step >= 46;
  drawAxis(pen);
  drawFaults(pen, faults, 26, nodesEnd);
  pen.clip(pen.left, 0, pen.right - pen.left + 12, height);
  for (const [id, { y }] of pen.nodes) drawLane(pen, id, y);
  const disk = drawDiskLanes(pen, Math.min(26, gap * 0.42));
  drawPartitionLines(pen, pen.nodes);
  drawMessages(pen, run.about.nodes.map((id) => pen.nodes.get(id)));
  page.drawn = { pen, disk, points: 0 };
  drawDiskFaults(pen, pen.nodes);
  for (const [, { y }] of pen.operator) drawOperatorLane(pen, y);
  drawOperations(pen);
  drawHits(pen);
  drawViolation(pen, pen.nodes, top - 14);
  if (page.showsPoints) drawLinearization(pen);
  drawCursor(pen);
  pen.c.restore();
  drawNames(pen);
  pen.drawLabels();

  // This copy of the time axis stays in place while the lanes scroll. It takes over the label of the violation.
  const pinned = new Pen(find('#ticks'), page, AXIS_HEIGHT);
  drawAxis(pinned);
  const hidesViolation = run.about.violation && stage.scrollTop + AXIS_HEIGHT > top - 14;
  if (hidesViolation) drawMoment(pinned, AXIS_HEIGHT / 2);
  pinned.drawLabels();
}

/** Returns the lane of the event at `pos`, or undefined if it has none or that is hidden. */
function laneOfEvent(pen, pos) {
  const event = pen.axis.run.events[pos];
  return pen.nodes.get(event?.node) ?? pen.laneOfClient(event?.client);
}

/** Scrolls as little as possible to bring `lanes` into view. If they don't all fit, the first one is preferred. */
function revealLanes({ stage }, lanes) {
  for (const { y } of lanes.filter(Boolean).reverse()) {
    const least = y + LANE_MARGIN - stage.clientHeight;
    const most = y - LANE_MARGIN - AXIS_HEIGHT;
    stage.scrollTop = Math.min(Math.max(stage.scrollTop, least), most);
  }
}

/** Scrolls to the lane of the event at `pos`. An operation is drawn on the lane of its client. */
function revealEvent(page, pos) {
  const { pen } = page.drawn;
  revealLanes(page, [pen.laneOfClient(page.run.events[pos].client), laneOfEvent(pen, pos)]);
}

/** Scrolls to the lanes of the violation. Its last step is the most important one. */
function revealEvidence(page) {
  const { pen } = page.drawn;
  const steps = page.run.steps.map(({ pos, operation }) => (operation ? pen.laneOfClient(operation.client) : laneOfEvent(pen, pos)));
  const nodes = [...pen.nodes].filter(([id]) => page.isInvolved(id)).map(([, lane]) => lane);
  page.stage.scrollTop = 0;
  revealLanes(page, [...steps.reverse(), ...nodes]);
}

/** Returns the heights of a node lane and a client lane. Spare space goes to the nodes. */
function heightsOf(room, nodes, clients) {
  const step = Math.max(31, Math.min(nodes ? 48 : 72, room / Math.max(1, clients + 1.6 * nodes)));
  return [Math.max(35, Math.min(150, (room - step * clients) / Math.max(1, nodes))), step];
}

function drawAxis(pen) {
  const { page, ink } = pen;
  for (const [at, text] of pen.axis.marks(page.from, page.to, pen.right - pen.left)) {
    pen.line(ink.line, 1, [], [pen.x(at), 4], [pen.x(at), pen.height]);
    pen.label(text, pen.x(at) + 4, 11, { color: ink.soft, rank: 90, inside: pen.right + 12 });
  }
  drawPauses(pen, AXIS_HEIGHT, pen.height, 11);
}

/** Draws each collapsed period as a hatched band, with its duration at height `labelY`. */
function drawPauses(pen, top, bottom, labelY) {
  const { c, ink } = pen;
  for (const pause of pen.axis.isOrder ? [] : pen.axis.pauses) {
    const [from, to] = [Math.max(pen.x(pause.at), pen.left), Math.min(pen.x(pause.at + COLLAPSED_GAP), pen.right)];
    if (from >= to) continue;
    pen.clip(from, top, to - from, bottom - top);
    for (let x = from - bottom; x < to; x += 7) pen.line(ink.line, 1.5, [], [x, bottom], [x + bottom, 0]);
    c.restore();
    const text = `${duration(pause.to - pause.from)} idle`;
    pen.label(text, (from + to) / 2 - 3 * text.length, labelY, { color: ink.soft, bold: true, size: 10, rank: 95, keep: true });
  }
}

/** Draws the lane names, and each node's side of the partition at the cursor. */
function drawNames(pen) {
  const { c, ink, page } = pen;
  const { run } = page;
  const sides = sidesAt(run, page.cursor);
  c.textBaseline = 'middle';
  for (const [id, { y }] of [...pen.nodes, ...pen.operator, ...pen.clients]) {
    const isNamed = page.isMarked(id);
    c.font = `${isNamed ? '700' : '500'} 13px ${SANS}`;
    c.fillStyle = isNamed ? ink.bad : ink.ink;
    const cited = run.steps.findLast(({ operation }) => run.laneOf.get(operation?.client) === id);
    const name = cited?.operation.client ?? (run.sharedLanes?.has(id) ? `${id}…` : id);
    c.fillText(isNamed ? `✗ ${name}` : name, name.length > 4 ? 6 : isNamed ? 18 : 33, y);
    if (run.tiers.has(id)) {
      c.font = `500 10px ${SANS}`;
      c.fillText(truncate(run.tiers.get(id), 8), 13, y + 13);
    }
    if (!sides.has(id)) continue;
    c.fillStyle = ink.fault;
    c.fillRect(6, y - 16, 4, 32);
    c.font = `700 12px ${SANS}`;
    c.fillText(sides.get(id), 13, y - 12);
  }
}

/** Marks the events that match the search. */
function drawHits(pen) {
  const { page, ink } = pen;
  if (!page.query) return;
  let reach = new Map();
  for (const pos of page.hits) {
    const x = pen.xOf(pos);
    const lane = laneOfEvent(pen, pos);
    if (!lane || x < pen.left || x > pen.right || x < (reach.get(lane) ?? -1) + 1) continue;
    reach.set(lane, x);
    pen.line(ink.pick, 2, [], [x, lane.y - 11], [x, lane.y + 11]);
  }
}

function drawCursor(pen) {
  const { page, ink } = pen;
  const x = pen.xOf(Math.max(0, page.cursor));
  const bad = page.run.about.violation ? pen.x(pen.axis.ofTime(page.run.about.violation.at)) : -9;
  if (x < pen.left || x > pen.right || (page.selected < 0 && Math.abs(x - bad) < 2)) return;
  pen.line(ink.pick, 1.5, [2, 3], [x, 16], [x, pen.height]);
  const lane = laneOfEvent(pen, page.cursor);
  if (lane) pen.dot(ink.pick, 4, x, lane.y);
}
