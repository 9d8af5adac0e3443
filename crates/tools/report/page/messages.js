// Draws messages between lanes. As more of them come into view, arrows give way to plain lines and
// then to a histogram of messages per sender.

const ARROWS_MAX = 2000;
const LINES_MAX = 8000;
/** Above this many messages per pixel, individual lines are indistinguishable. */
const PER_PIXEL_MAX = 3;

/** Returns the position of the first event of a message that is in the report. */
const firstPos = ({ sent, ended }) => (sent < 0 ? ended : sent);

/** Returns the position of the last event of a message that is in the report. */
const lastPos = ({ sent, ended }) => (ended < 0 ? sent : ended);

/** Returns the messages that are in view and not filtered out. */
function messagesInView({ page, axis }) {
  const isInView = (message) => axis.at[firstPos(message)] <= page.to && axis.at[lastPos(message)] >= page.from;
  return axis.run.messages.filter((message) => isInView(message) && page.shows(message));
}

function drawMessages(pen, lanes) {
  const shown = messagesInView(pen);
  const linesMax = Math.min(LINES_MAX, PER_PIXEL_MAX * (pen.right - pen.left));
  const tier = shown.length <= ARROWS_MAX ? 'arrows' : shown.length <= linesMax ? 'lines' : 'density';
  if (tier === 'density') drawDensity(pen, lanes, shown);
  else shown.forEach((message) => drawMessage(pen, lanes, message, tier === 'arrows'));
  if (tier === 'arrows') labelMessages(pen, lanes, shown);
}

/** The horizontal distance in pixels within which a label could be taken for another arrow's. */
const LABEL_CLEARANCE = 12;

/** Labels the arrows that have room next to them. Causes of the violation take priority. */
function labelMessages(pen, lanes, shown) {
  const { events } = pen.axis.run;
  const arrows = shown.map((message) => ({ message, ...endsOf(pen, lanes, message) }));
  const xAt = ({ begin, end }, y) => begin[0] + ((y - begin[1]) / (end[1] - begin[1])) * (end[0] - begin[0]);
  const rows = lanes.map(({ y }) => y).sort((one, other) => one - other);
  // Arrows in a burst have no room, and comparing them with each other would be slow.
  const columnOf = ({ begin }) => Math.floor(begin[0] / 40);
  const crowds = new Map();
  arrows.forEach((arrow) => crowds.set(columnOf(arrow), (crowds.get(columnOf(arrow)) ?? 0) + 1));
  for (const arrow of arrows.filter((arrow) => crowds.get(columnOf(arrow)) <= (shown.length > 200 ? 4 : 40))) {
    const { sent, ended } = arrow.message;
    const text = messageLabel(events[firstPos(arrow.message)]);
    const spans = ({ begin, end }, y) => (y - begin[1]) * (y - end[1]) < 0;
    // Try each gap between two lanes, on the side of the arrow that no other arrow crosses.
    const heights = rows.slice(1).flatMap((y, at) => [0.5, 0.3, 0.7].map((part) => rows[at] + (y - rows[at]) * part));
    const offsets = heights.filter((y) => spans(arrow, y)).flatMap((y) => {
      const x = xAt(arrow, y);
      const others = arrows.filter((other) => other !== arrow && spans(other, y)).map((other) => xAt(other, y) - x);
      const isClear = (side) => others.every((gap) => gap * side < -3 || gap * side > 5.6 * text.length + LABEL_CLEARANCE);
      return [1, -1].filter(isClear).map((side) => [x + side * 6, y, side]);
    });
    const isCause = pen.page.causes.has(sent) || pen.page.causes.has(ended);
    if (!offsets.length) continue;
    const color = isCause ? pen.ink.ink : pen.ink.soft;
    pen.label(text, 0, 0, { size: 10, rank: isCause ? 8 : 3, color, offsets, optional: true });
  }
}

/** Returns the name of a message, followed by its most telling detail. */
function messageLabel({ name, type, term, d = {} }) {
  const detail = d.reject ? 'rejected' : d.entries ? `+${d.entries}` : type.includes('Vote') && term ? `T${termNumber(term)}` : '';
  return `${name ?? type} ${detail}`.trim();
}

/** Returns the start and end points of a message, in pixels. */
function endsOf(pen, lanes, message) {
  const { sent, ended, lost } = message;
  const [from, to] = [lanes[message.from], lanes[message.to]];
  const down = to.y > from.y ? 1 : -1;
  const begin = [pen.xOf(firstPos(message)), from.y + down * 9];
  const end = [pen.xOf(lastPos(message)), to.y - down * 9];
  if (!lost && sent >= 0 && ended >= 0) return { begin, end };
  // Draw an undelivered message as a short stub that points toward its receiver.
  return { begin, end: [begin[0] + 8, begin[1] + down * 24], isStub: sent >= 0 };
}

function drawMessage(pen, lanes, message, hasHead) {
  const { c, ink, page } = pen;
  const { sent, ended, category, term, duplicate, reordered } = message;
  const { begin, end, isStub } = endsOf(pen, lanes, message);
  const isCause = page.causes.has(ended) || page.causes.has(sent);
  const color = isCause ? ink.ink : category === Category.vote ? termColor(term) : ink.message;
  c.globalAlpha = isCause ? 0.9 : category === Category.vote ? 0.9 : category === Category.heartbeat ? 0.3 : 0.55;
  const dash = category === Category.response || category === Category.heartbeat ? [3, 3] : [];
  const width = isCause ? 1.6 : category === Category.vote || category === Category.snapshot ? 1.5 : 1;
  pen.line(color, width, dash, begin, end);
  if (category === Category.snapshot) pen.line(color, 1, [], [begin[0] + 3, begin[1]], [end[0] + 3, end[1]]);
  if (isStub) drawCross(pen, end, color);
  else if (hasHead) drawHead(pen, begin, end, color, duplicate);
  if (hasHead && reordered && !duplicate) pen.dot(color, 3.5, ...end);
  c.globalAlpha = 1;
}

function drawCross(pen, [x, y], color) {
  pen.line(color, 1.5, [], [x - 3, y - 3], [x + 3, y + 3]);
  pen.line(color, 1.5, [], [x - 3, y + 3], [x + 3, y - 3]);
}

/** Draws an arrowhead, which is open for a duplicate delivery. */
function drawHead(pen, from, to, color, isOpen) {
  const { c } = pen;
  const angle = Math.atan2(to[1] - from[1], to[0] - from[0]);
  const corner = (turn) => [to[0] - 7 * Math.cos(angle + turn), to[1] - 7 * Math.sin(angle + turn)];
  c.beginPath();
  c.moveTo(...corner(0.38));
  c.lineTo(...to);
  c.lineTo(...corner(-0.38));
  c.fillStyle = color;
  if (isOpen) c.stroke();
  else c.fill();
}

/** Draws a histogram of sent messages below each node's bar. */
function drawDensity(pen, lanes, shown) {
  const { c, ink } = pen;
  const step = 4;
  const columns = lanes.map(() => new Uint32Array(Math.ceil((pen.right - pen.left) / step) + 1));
  for (const message of shown) {
    const x = pen.xOf(firstPos(message));
    const column = Math.floor((x - pen.left) / step);
    if (column >= 0 && column < columns[0].length) columns[message.from][column]++;
  }
  const peak = columns.reduce((peak, column) => column.reduce((a, b) => Math.max(a, b), peak), 1);
  c.fillStyle = ink.message;
  c.globalAlpha = 0.5;
  columns.forEach((column, lane) => column.forEach((count, at) => {
    const height = (count / peak) * 22;
    if (count) c.fillRect(pen.left + at * step, lanes[lane].y + 14, step - 1, height);
  }));
  c.globalAlpha = 1;
}
