// Draws faults: a band for each one above the lanes, markers for disk faults, and the sides of
// partitions.

const FAULT_ICONS = { partition: '✂', flap: '✂', clog: '✂', crash: '✖', 'crash-loop': '✖', restart: '↻',
  pause: '‖', 'thread-stall': '‖', disk: '▲', links: '≈', jump: '◷', drift: '◷', 'tick-stall': '◷' };

const DISK_FAULT_SPACING = 120;

/** Returns the label of a fault: an icon followed by the description of its start event. */
const faultText = (run, { kind, begin }) => `${FAULT_ICONS[kind] ?? '•'} ${describe(run, begin)}`;

/** Assigns each visible fault to the first row in which it doesn't overlap another. */
function rowsOfFaults(pen, limit) {
  const rows = [];
  const placed = [];
  const inView = pen.axis.run.faults.filter((fault) =>
    !fault.isUnused && pen.xOf(fault.last) >= pen.left && pen.xOf(fault.begin) <= pen.right);
  const { run } = pen.axis;
  for (const fault of inView) {
    const from = Math.max(pen.xOf(fault.begin), pen.left);
    const to = Math.max(Math.min(pen.xOf(fault.last), pen.right), from + 3);
    // Reserve enough space for the label, even if the band is shorter.
    const room = Math.max(to, from + Math.min(240, 7 * faultText(run, fault).length));
    let row = rows.findIndex((end) => end <= from);
    if (row < 0) row = rows.length;
    rows[row] = room + 6;
    placed.push({ fault, from, to, row: Math.min(row, limit - 1), isHidden: row >= limit });
  }
  return { placed, count: Math.min(rows.length, limit) };
}

function drawFaults(pen, { placed }, top, bottom) {
  const { c, ink, page } = pen;
  for (const { fault, from, to, row, isHidden } of placed) {
    if (isHidden) continue;
    const y = top + row * 18;
    const isNear = page.relatedFaults.has(fault.id);
    c.fillStyle = ink['fault-soft'];
    // A history has no nodes on which the fault could show, so shade the operations that it overlaps.
    c.globalAlpha = 0.55;
    if (pen.axis.run.about.history) c.fillRect(from, y, to - from, pen.height - y);
    c.globalAlpha = 1;
    c.fillRect(from, y, to - from, 16);
    pen.line(ink.fault, isNear ? 2 : 1, [], [from, y], [from, y + 16]);
    if (isNear) {
      c.globalAlpha = 0.6;
      pen.line(ink.fault, 1, [5, 4], [from, y + 16], [from, bottom]);
      if (fault.lasts && to < pen.right) pen.line(ink.fault, 1, [5, 4], [to, y + 16], [to, bottom]);
      c.globalAlpha = 1;
    }
    const next = placed.find((other) => other.row === row && other.from > from)?.from ?? pen.right + 12;
    const limit = Math.max(3, Math.floor((Math.min(next - 12, Math.max(to, from + 460)) - from) / 6.4));
    pen.label(truncate(faultText(pen.axis.run, fault), limit), from + 5, y + 8,
      { color: ink.fault, bold: isNear, rank: isNear ? 50 : 20, bare: true });
  }
}

/** Draws a dashed line between adjacent lanes while a partition separates them. */
function drawPartitionLines(pen, nodes) {
  const { run } = pen.axis;
  const lanes = [...nodes];
  for (const fault of run.faults.filter(({ kind }) => kind === 'partition')) {
    const [from, to] = [Math.max(pen.xOf(fault.begin), pen.left), Math.min(pen.xOf(fault.last), pen.right)];
    if (to - from < 4) continue;
    const sides = sidesOf(run, fault);
    for (let at = 1; at < lanes.length; at++) {
      const [[one, above], [other, below]] = [lanes[at - 1], lanes[at]];
      if (sides.get(one) === sides.get(other)) continue;
      const y = (above.y + below.y) / 2;
      pen.line(pen.ink.fault, 2, [7, 4], [from, y], [to, y]);
    }
  }
}

/**
 * Draws a marker below a node's lane for each disk fault. A burst of identical faults gets a single
 * marker and label for every `DISK_FAULT_SPACING` pixels, so that they stay readable.
 */
function drawDiskFaults(pen, lanes) {
  const { run } = pen.axis;
  const previous = new Map();
  for (const pos of run.diskFaults) {
    const x = pen.xOf(pos);
    const lane = lanes.get(run.events[pos].node);
    if (!lane || x < pen.left || x > pen.right) continue;
    const text = diskText(run.events[pos]);
    const last = previous.get(lane);
    if (last?.text === text && x - last.x < DISK_FAULT_SPACING) continue;
    previous.set(lane, { text, x });
    const { c, ink } = pen;
    const y = lane.y + 17;
    c.fillStyle = ink.fault;
    c.beginPath();
    c.moveTo(x, y - 6);
    c.lineTo(x + 6, y + 4);
    c.lineTo(x - 6, y + 4);
    c.fill();
    const isTorn = run.events[pos].torn > 0;
    const offsets = isTorn ? [[9, 0], [-9, 0], [9, -17]] : [[9, 0], [-9, 0]];
    pen.label(text, x, y, { color: ink.fault, bold: isTorn, rank: isTorn ? 55 : 25, offsets });
  }
}

/** Describes the data that a crash has lost or torn. Returns an empty string for any other event. */
function lossOf(event) {
  if (event?.k !== 'node.crash') return '';
  return [event.torn && `${quantity(event.torn, 'write')} torn`, event.lost && `${quantity(event.lost, 'byte')} lost`].filter(Boolean).join(', ');
}

function diskText(event) {
  if (event.k === 'node.crash') return lossOf(event);
  return event.err ? `${event.k.slice(5)} failed: ${event.err}` : event.name ?? event.what;
}

/** Returns the side of each node in the partition that is active at `pos`. */
function sidesAt(run, pos) {
  const isOn = ({ kind, begin, end }) => kind === 'partition' && begin <= pos && (end < 0 || pos < end);
  const fault = run.faults.findLast(isOn);
  return fault ? sidesOf(run, fault) : new Map();
}

/**
 * Labels the connected components of a partitioned network with letters. Returns a map from node to
 * letter, which is empty if all nodes are still connected.
 */
function sidesOf({ about, events }, { begin }) {
  // The letters follow the order of the fault's groups, as they do in `squall inspect --at`.
  const nodes = [...new Set([...(events[begin].groups ?? []).flat(), ...about.nodes])];
  const nameOf = (one, other) => [one, other].sort().join('>');
  const cuts = new Set((events[begin].links ?? []).map((link) => nameOf(...link.split('>'))));
  const sides = new Map();
  let count = 0;
  for (const first of nodes) {
    if (sides.has(first)) continue;
    const letter = String.fromCharCode(65 + count++);
    for (const open = [first]; open.length; ) {
      const id = open.pop();
      sides.set(id, letter);
      open.push(...nodes.filter((other) => !sides.has(other) && !cuts.has(nameOf(id, other))));
    }
  }
  return count > 1 ? sides : new Map();
}
