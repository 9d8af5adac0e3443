// Parses searches in the filter syntax of `squall inspect`, for example `node:n1 type:Append
// -type:AppendResp term:>=2 t:1.2s..1.5s "text"`. This mirrors `squall_trace::query`, and both
// must pass the cases in tests/integration/filters.txt.

/** The error for an invalid filter. */
class QueryError extends Error {}

/** Splits a filter into its conditions, at the whitespace outside quotes. */
const splitQuery = (text) => text.match(/(?:\\"|"(?:\\"|[^"])*"|[^\s"])+/g) ?? [];

/** Compiles a filter to a predicate on event positions. Throws a `QueryError` if the filter is invalid. */
function parseQuery(run, text) {
  if ((text.match(/(?<!\\)"/g) ?? []).length % 2) throw new QueryError('unterminated quote');
  const tests = splitQuery(text).map((word) => {
    const isNegated = word.length > 1 && word.startsWith('-');
    const term = isNegated ? word.slice(1) : word;
    checkQuoting(term);
    const test = parseTerm(run, term);
    return isNegated ? (pos) => !test(pos) : test;
  });
  return (pos) => tests.every((test) => test(pos));
}

/** Rejects a condition that is quoted as in another language, which would match nothing. */
function checkQuoting(word) {
  const key = QUERY_KEYS.find((key) => word.startsWith(`${key}:`));
  if (/^(['`‘“„«»「]|\\")/.test(key ? word.slice(key.length + 1) : word)) {
    throw new QueryError(`invalid quotes in \`${word}\`: put text in plain double quotes, as in "some text"`);
  }
  if (key && word.replace(/"[^"]*"/g, '').includes('*')) {
    throw new QueryError(`invalid \`*\` in \`${word}\`: it only stands for any text in a search, as in "checksum*mismatch"`);
  }
  if (key && word.replace(/"[^"]*"/g, '').includes('|')) {
    throw new QueryError(`invalid \`|\` in \`${word}\`: it only separates alternatives in a search, as in "checksum|corrupt"`);
  }
}

/** Returns the system's log records that match a filter. They have the kind `log`. */
function matchingLogs({ about }, text) {
  const { logs } = about;
  const linesOf = (at) => [`${exactTime(logs[at].t)} ${logs[at].node} ${logs[at].text}`, cellsOfLog(logs[at]).join(' ')].map(normalizeText);
  const test = parseQuery({ about, events: logs, linesOf }, text);
  return logs.filter((_, at) => test(at));
}

const ID_TERMS = {
  node: [/^(n\d+|op|workload)$/, 'a node, as in node:n1'],
  from: [/^n\d+$/, 'a node, as in from:n1'],
  to: [/^n\d+$/, 'a node, as in to:n3'],
  client: [/^[cw]\d+$/, 'a client, as in client:c2'],
  op: [/^[cw]\d+\.\d+$/, 'an operation ID, as in op:c2.4'],
  msg: [/^n\d+>n\d+#\d+$/, 'a message ID, as in msg:n1>n3#88'],
  fault: [/./, 'a fault ID, as in fault:f1'],
};

const QUERY_KEYS = [...Object.keys(ID_TERMS), 'k', 'type', 'name', 'role', 'entry', 'term', 'index', 'seq', 't'];

function parseTerm(run, word) {
  const colon = word.startsWith('"') ? -1 : word.indexOf(':');
  if (colon < 0) {
    const text = normalizeText(word.replace(/\\(")|"/g, '$1'));
    const alternatives = text.split(/(?<=[^ |])\|(?=[^ |])/).map((alternative) => alternative.split(/\.?\*/));
    return (pos) => run.linesOf(pos).some((line) => alternatives.some((pieces) => containsInOrder(line, pieces)));
  }
  const [key, value] = [word.slice(0, colon), word.slice(colon + 1)];
  const event = (test) => (pos) => test(run.events[pos]);
  if (Object.hasOwn(ID_TERMS, key)) {
    const [form, expected] = ID_TERMS[key];
    if (!form.test(value)) throw new QueryError(`invalid condition ${word}: expected ${expected}`);
    if (key === 'node') return event((event) => involvesNode(event, value));
    if (key === 'from') return event((event) => endpointsOf(event)[0] === value);
    if (key === 'to') return event((event) => endpointsOf(event)[1] === value);
    if (key === 'client') return event(({ op }) => op?.split('.')[0] === value);
    if (key === 'op') return event(({ op, ops }) => op === value || Boolean(ops?.includes(value)));
    if (key === 'msg') return event((event) => isMessage(event) && event.msg === value);
    return event(({ fault }) => fault === value.replaceAll('"', ''));
  }
  const { kinds, types, roles, entries } = run.about.filter;
  const known = (what, names, isMatch = (name) => name === value) => {
    const found = names.find(isMatch);
    if (!found) throw new QueryError(unknownName(what, value, names));
    return found;
  };
  if (key === 'k') {
    const isInFamily = (kind) => kind === value || kind.startsWith(`${value}.`);
    const all = [...kinds, 'log'];
    if (!all.some(isInFamily)) throw new QueryError(unknownKind(value, all));
    return event(({ k }) => isInFamily(k));
  }
  if (key === 'type') {
    const wanted = known('message type', types, (name) => name.toLowerCase() === value.toLowerCase());
    return event(({ type }) => type === wanted);
  }
  if (key === 'name') {
    const wanted = value.replaceAll('"', '');
    if (!wanted) throw new QueryError(`invalid condition ${word}: expected a name, as in name:MsgAppend`);
    return event((event) => {
      if (event.k === 'app.sometimes') return event.reached && event.name === wanted;
      if (event.k.startsWith('program.')) return event.program === wanted;
      return isMessage(event) && (event.name ?? event.type) === wanted;
    });
  }
  if (key === 'role') {
    known('role', roles);
    return event(({ role }) => role === value);
  }
  if (key === 'entry') {
    known('kind of entry', entries);
    return event(({ entry }) => entry === value);
  }
  if (key === 'wording') throw new QueryError(`a report has no \`wording:\`; search for ${value} instead`);
  const read = key === 't' ? parseTime : parseNumber;
  const number = { __proto__: null, seq: (event) => event.seq, t: (event) => event.t, term: (event) => termNumber(event.term),
    index: logIndexOf }[key];
  if (!number) {
    throw new QueryError(`${unknownName('key', key, QUERY_KEYS)}. To search for text that contains a colon, put it in quotes`);
  }
  const [from, to] = parseRange(value, read, word);
  return event((event) => number(event) >= from && number(event) <= to);
}

/**
 * Returns the lines in which a text search looks for the event at `pos`: the one that `squall inspect`
 * prints, and the row of the table, which is often shorter.
 */
function searchableText(run, pos) {
  return [`${exactTime(run.time[pos])} ${run.texts[pos]}`, cellsOfEvent(run, pos).join(' ')].map(normalizeText);
}

/** Converts text to lowercase, and its control characters to spaces. */
const normalizeText = (text) => text.toLowerCase().replace(/\p{Cc}/gu, ' ');

/** Returns true if a line contains all `pieces`, in their order. */
function containsInOrder(line, pieces) {
  let from = 0;
  for (const piece of pieces) {
    const at = line.indexOf(piece, from);
    if (at < 0) return false;
    from = at + piece.length;
  }
  return true;
}

/** Returns the name with the smallest edit distance to `word`, or undefined if that is no likely typo. */
function closestMatch(word, names) {
  const limit = word.length <= 3 ? 1 : word.length <= 8 ? 2 : 3;
  const near = names.filter((name) => editDistance(word, name) <= limit);
  return near.sort().sort((one, other) => editDistance(word, one) - editDistance(word, other))[0];
}

/** Returns the Levenshtein distance: the number of insertions, deletions and replacements between two words. */
function editDistance(one, other) {
  // `row[end]` is the distance from the letters of `one` so far to the first `end` letters of `other`.
  let row = Array.from({ length: other.length + 1 }, (_, end) => end);
  for (const letter of one) {
    const next = [row[0] + 1];
    for (let at = 0; at < other.length; at++) {
      next.push(Math.min(next[at] + 1, row[at + 1] + 1, row[at] + (letter === other[at] ? 0 : 1)));
    }
    row = next;
  }
  return row.at(-1);
}

/** Describes an unknown name. Suggests the closest of the `known` ones, or else lists them. */
function unknownName(what, word, known) {
  const near = closestMatch(word, known);
  return `unknown ${what} \`${word}\`${near ? ` (did you mean \`${near}\`?)` : `; expected one of: ${known.join(', ')}`}`;
}

/** Describes an unknown kind of event. There are too many `kinds` to list them all. */
function unknownKind(word, kinds) {
  const familyOf = (kind) => kind.split('.')[0];
  const families = [...new Set(kinds.map(familyOf))].sort();
  const near = kinds.find((kind) => kind.endsWith(`.${word}`)) ?? closestMatch(word, [...kinds, ...families]);
  if (near) return `unknown event kind \`${word}\`; did you mean \`${near}\`?`;

  const members = kinds.filter((kind) => familyOf(kind) === familyOf(word));
  const choices = members.length ? `one of: ${members.join(', ')}` : `one of the families: ${families.join(', ')}`;
  return `unknown event kind \`${word}\`; expected ${choices}`;
}

/** Returns true if an event involves the node, including as the sender or receiver of a message. */
function involvesNode(event, id) {
  if (id === 'op') return !event.node && /^(log\.line|program\.|app\.(assertion-failed|sometimes))/.test(event.k);
  if (event.k === 'op.attempt') return event.to === id;
  if (event.k === 'check.violation' || event.k === 'fault.start') return Boolean(event.nodes?.includes(id));
  if (event.k === 'admin.invoke') return event.to === id || Boolean(event.changes?.some((change) => change[1] === id));
  return endpointsOf(event).includes(id) || event.node === id;
}

/** Returns true for the events of a message. In other events, `msg` is a text. */
const isMessage = ({ k }) => k.startsWith('msg.');

/** Returns the sender and the receiver of a message or a snapshot, or nothing for other events. */
function endpointsOf(event) {
  if (event.k === 'raft.snap-sent') return [event.node, event.to];
  return isMessage(event) ? event.msg.split('#')[0].split('>') : [];
}

/** Returns the log index that an event carries, if any. */
function logIndexOf(event) {
  if (event.k === 'msg.send') return event.d.index;
  if (event.k === 'raft.truncate') return event.from;
  return event.k.startsWith('raft.') ? event.index : undefined;
}

const parseNumber = (text) => (/^\+?\d+$/.test(text) ? Number(text) : NaN);

/** Parses a time as the page writes it. In a history without timestamps, that is an event's number, as in `#460`. */
const parseTime = (text) => (clock.isReal ? parseDuration(text) : parseNumber(text.replace(/^#/, '')) * 1e6);

/** Parses a duration such as `1.5s`, `20ms` or `1h30m` into nanoseconds. Returns NaN if it is invalid. */
function parseDuration(text) {
  let total = 0;
  let previousScale = Infinity;
  for (const piece of text.split(/(?<=[hms])(?=\d)/)) {
    const [, whole, part = '', unit] = /^(\d+)(?:\.(\d+))?(ns|us|µs|ms|s|m|h)$/.exec(piece) ?? [];
    const scale = { ns: 1, us: 1e3, µs: 1e3, ms: 1e6, s: 1e9, m: 60e9, h: 3600e9 }[unit];
    if (!unit || scale >= previousScale) return NaN;

    const product = BigInt(whole + part) * BigInt(scale);
    const divisor = 10n ** BigInt(part.length);
    if (product % divisor !== 0n) return NaN;
    total += Number(product / divisor);
    previousScale = scale;
  }
  return total;
}

/** Parses a number, range or comparison into inclusive [low, high] bounds. */
function parseRange(text, read, word) {
  const [, sign, rest] = /^(>=|<=|>|<)?(.*)$/.exec(text);
  const ends = sign ? { '>=': [read(rest), Infinity], '<=': [0, read(rest)], '>': [read(rest) + 1, Infinity],
    '<': [0, read(rest) - 1] }[sign] : rest.includes('..') ? openRange(rest, read) : [read(rest), read(rest)];
  if (ends.some((end) => Number.isNaN(end) || end < 0)) {
    throw new QueryError(`invalid condition ${word}: expected a value, a range a..b, or a comparison such as >=a`);
  }
  return ends;
}

function openRange(text, read) {
  const [low, high] = text.split('..');
  return [low ? read(low) : 0, high ? read(high) : Infinity];
}
