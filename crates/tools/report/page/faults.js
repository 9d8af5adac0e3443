// Which faults were on, and which nodes did they cut off? A band for each above the lanes, marks where a
// disk or a clock failed, and letters for the sides of a partition.

const SIGNS = { partition: '✂', flap: '✂', clog: '✂', crash: '✖', 'crash-loop': '✖', restart: '↻',
  pause: '‖', disk: '▲', links: '≈', jump: '◷', drift: '◷', 'tick-stall': '◷' };

/** `✂ f1 partition {n1 n2}|{n3}`: the words are those of the event. */
const faultText = (run, { kind, begin }) => `${SIGNS[kind] ?? '•'} ${what(run, begin)}`;

/** Gives each fault in view a row, so that none covers another. */
function rowsOfFaults(pen, most) {
  const rows = [];
  const placed = [];
  const inView = pen.axis.run.faults.filter((fault) =>
    pen.xOf(fault.last) >= pen.left && pen.xOf(fault.begin) <= pen.right);
  const { run } = pen.axis;
  for (const fault of inView) {
    const from = Math.max(pen.xOf(fault.begin), pen.left);
    const to = Math.max(Math.min(pen.xOf(fault.last), pen.right), from + 3);
    // A short band leaves room for its text.
    const room = Math.max(to, from + Math.min(240, 7 * faultText(run, fault).length));
    let row = rows.findIndex((end) => end <= from);
    if (row < 0) row = rows.length;
    rows[row] = room + 6;
    placed.push({ fault, from, to, row: Math.min(row, most - 1), isHidden: row >= most, room });
  }
  return { placed, count: Math.min(rows.length, most) };
}

function drawFaults(pen, { placed }, top, bottom) {
  const { c, ink, page } = pen;
  for (const { fault, from, to, row, isHidden, room } of placed) {
    if (isHidden) continue;
    const y = top + row * 18;
    const isNear = page.near.has(fault.id);
    c.fillStyle = ink['fault-soft'];
    c.fillRect(from, y, to - from, 16);
    pen.line(ink.fault, isNear ? 2 : 1, [], [from, y], [from, y + 16]);
    if (isNear) {
      c.globalAlpha = 0.6;
      pen.line(ink.fault, 1, [5, 4], [from, y + 16], [from, bottom]);
      if (fault.lasts && to < pen.right) pen.line(ink.fault, 1, [5, 4], [to, y + 16], [to, bottom]);
      c.globalAlpha = 1;
    }
    const most = Math.floor((Math.max(room, to) - from) / 6.2);
    pen.label(cut(faultText(pen.axis.run, fault), most), from + 5, y + 8,
      { colour: ink.fault, bold: isNear, rank: isNear ? 50 : 20, bare: true });
  }
}

/** Lines between neighbours that a partition keeps apart, for as long as it does. */
function drawCuts(pen, nodes) {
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

/** Where a disk failed: below the lane of its node. */
function drawDiskFaults(pen, lanes) {
  const { run } = pen.axis;
  for (const place of run.diskFaults) {
    const x = pen.xOf(place);
    const lane = lanes.get(run.events[place].node);
    if (!lane || x < pen.left || x > pen.right) continue;
    const { c, ink } = pen;
    const y = lane.y + 17;
    c.fillStyle = ink.fault;
    c.beginPath();
    c.moveTo(x, y - 6);
    c.lineTo(x + 6, y + 4);
    c.lineTo(x - 6, y + 4);
    c.fill();
    const places = [[9, 0], [-9, 0]];
    pen.label(diskText(run.events[place]), x, y, { colour: ink.fault, rank: 25, places });
  }
}

function diskText(event) {
  if (event.k === 'node.crash') return `lost ${event.lost} B`;
  return event.err ? `${event.k.slice(5)} failed: ${event.err}` : event.name ?? event.what;
}

/** The sides of the partition that is in force at a place: nodes by letters. */
function sidesAt(run, place) {
  const isOn = ({ kind, begin, last }) => kind === 'partition' && begin <= place && place <= last;
  const fault = run.faults.findLast(isOn);
  return fault ? sidesOf(run, fault) : new Map();
}

/**
 * The side of each node, as a letter: nodes are together if they hear each other, perhaps through
 * others. None if all are together.
 */
function sidesOf({ about: { nodes }, events }, { begin }) {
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
