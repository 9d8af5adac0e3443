// Did each message arrive? Up to 2,000 are drawn as arrows, up to 8,000 as lines, and of more
// only how many there were, for each lane.

const ARROWS_MAX = 2000;
const LINES_MAX = 8000;
/** More than these on a pixel are a grey wall. */
const PER_PIXEL_MAX = 3;

/** The messages in view that the page shows, as places in the table. */
function messagesInView(pen) {
  const { page, axis } = pen;
  const { messages, count } = axis.run;
  const found = [];
  for (let at = 0; at < messages.from.length; at++) {
    const [sent, ended] = [messages.sent[at], messages.ended[at]];
    const begin = axis.at[sent < 0 ? ended : sent];
    const end = axis.at[ended < 0 ? sent : ended];
    if (begin > page.to || end < page.from) continue;
    if (page.shows(at)) found.push(at);
  }
  return found;
}

function drawMessages(pen, lanes) {
  const shown = messagesInView(pen);
  const linesMax = Math.min(LINES_MAX, PER_PIXEL_MAX * (pen.right - pen.left));
  pen.tier = shown.length <= ARROWS_MAX ? 'arrows' : shown.length <= linesMax ? 'lines' : 'density';
  if (pen.tier === 'density') drawDensity(pen, lanes, shown);
  else shown.forEach((at) => drawMessage(pen, lanes, at, pen.tier === 'arrows'));
  return pen.tier === 'arrows' ? shown : [];
}

/** Where a message begins and ends, in pixels. */
function endsOf(pen, lanes, at) {
  const { messages } = pen.axis.run;
  const [sent, ended] = [messages.sent[at], messages.ended[at]];
  const [from, to] = [lanes[messages.from[at]], lanes[messages.to[at]]];
  const down = to.y > from.y ? 1 : -1;
  const begin = [pen.xOf(sent < 0 ? ended : sent), from.y + down * 9];
  const end = [pen.xOf(ended < 0 ? sent : ended), to.y - down * 9];
  if (!messages.lost[at] && sent >= 0 && ended >= 0) return { begin, end };
  // What never arrived is a stub of 24 pixels, in the direction of its receiver.
  return { begin, end: [begin[0] + 8, begin[1] + down * 24], isStub: sent >= 0 };
}

function drawMessage(pen, lanes, at, hasHead) {
  const { c, ink, page } = pen;
  const { messages } = pen.axis.run;
  const { begin, end, isStub } = endsOf(pen, lanes, at);
  const weight = messages.weight[at];
  const isPast = page.past.has(messages.ended[at]) || page.past.has(messages.sent[at]);
  const colour = isPast ? ink.ink : weight === Weight.vote ? termColour(messages.term[at]) : ink.message;
  c.globalAlpha = isPast ? 0.9 : weight === Weight.vote ? 0.9 : weight === Weight.beat ? 0.3 : 0.55;
  const dash = weight === Weight.answer || weight === Weight.beat ? [3, 3] : [];
  const width = isPast ? 1.6 : weight === Weight.vote || weight === Weight.snapshot ? 1.5 : 1;
  pen.line(colour, width, dash, begin, end);
  if (weight === Weight.snapshot) pen.line(colour, 1, [], [begin[0] + 3, begin[1]], [end[0] + 3, end[1]]);
  if (isStub) drawCross(pen, end, colour);
  else if (hasHead) drawHead(pen, begin, end, colour, messages.again[at]);
  if (hasHead && messages.late[at] && !messages.again[at]) drawDot(pen, end, colour);
  c.globalAlpha = 1;
}

function drawCross(pen, [x, y], colour) {
  pen.line(colour, 1.5, [], [x - 3, y - 3], [x + 3, y + 3]);
  pen.line(colour, 1.5, [], [x - 3, y + 3], [x + 3, y - 3]);
}

/** A dot at the head of a message that a later one has overtaken. */
function drawDot(pen, [x, y], colour) {
  pen.c.fillStyle = colour;
  pen.c.beginPath();
  pen.c.arc(x, y, 3.5, 0, 7);
  pen.c.fill();
}

/** The head of an arrow; an open one for a message that arrives a second time. */
function drawHead(pen, from, to, colour, isOpen) {
  const { c } = pen;
  const angle = Math.atan2(to[1] - from[1], to[0] - from[0]);
  const corner = (turn) => [to[0] - 7 * Math.cos(angle + turn), to[1] - 7 * Math.sin(angle + turn)];
  c.beginPath();
  c.moveTo(...corner(0.38));
  c.lineTo(...to);
  c.lineTo(...corner(-0.38));
  c.fillStyle = colour;
  if (isOpen) c.stroke();
  else c.fill();
}

/** How many messages left each node, as columns above its bar. */
function drawDensity(pen, lanes, shown) {
  const { c, ink } = pen;
  const { messages } = pen.axis.run;
  const step = 4;
  const columns = lanes.map(() => new Uint32Array(Math.ceil((pen.right - pen.left) / step) + 1));
  for (const at of shown) {
    const x = pen.xOf(messages.sent[at] < 0 ? messages.ended[at] : messages.sent[at]);
    const column = Math.floor((x - pen.left) / step);
    if (column >= 0 && column < columns[0].length) columns[messages.from[at]][column]++;
  }
  const most = columns.reduce((most, column) => column.reduce((a, b) => Math.max(a, b), most), 1);
  c.fillStyle = ink.message;
  c.globalAlpha = 0.5;
  columns.forEach((column, lane) => column.forEach((count, at) => {
    const height = (count / most) * 22;
    if (count) c.fillRect(pen.left + at * step, lanes[lane].y + 14, step - 1, height);
  }));
  c.globalAlpha = 1;
}
