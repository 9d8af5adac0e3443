// Parses searches in the filter syntax of `squall inspect`, for example `node:n1 type:Append
// -type:AppendResp term:>=2 t:1.2s..1.5s "text"`. This mirrors `squall_trace::query`, and both
// must pass the cases in tests/integration/filters.txt.

/**
 * Compiles a filter to a predicate on event positions. Throws an Error if the filter is invalid.
 */
function parseQuery(run, text) {
  const words = text.match(/(?:"[^"]*"|[^\s"])+/g) ?? [];
  if ((text.match(/"/g) ?? []).length % 2) throw new Error('unterminated quote');
  const tests = words.map((word) => {
    const isNegated = word.length > 1 && word.startsWith('-');
    const test = parseTerm(run, isNegated ? word.slice(1) : word);
    return isNegated ? (pos) => !test(pos) : test;
  });
  return (pos) => tests.every((test) => test(pos));
}

/** Returns the system's log records that match a filter. They have the kind `log`. */
function matchingLogs({ about }, text) {
  const { logs = [] } = about;
  const texts = logs.map((record) => `${record.node} ${record.text}`);
  const test = parseQuery({ about, events: logs, time: logs.map(({ t }) => t), texts }, text);
  return logs.filter((_, at) => test(at));
}

const ID_TERMS = {
  node: [/^n\d+$/, 'a node, as in node:n1'],
  from: [/^n\d+$/, 'a node, as in from:n1'],
  to: [/^n\d+$/, 'a node, as in to:n3'],
  client: [/^c\d+$/, 'a client, as in client:c2'],
  op: [/^c\d+\.\d+$/, 'an operation ID, as in op:c2.4'],
  msg: [/^n\d+>n\d+#\d+$/, 'a message ID, as in msg:n1>n3#88'],
  fault: [/^f\d+$/, 'a fault ID, as in fault:f1'],
};

function parseTerm(run, word) {
  const colon = word.startsWith('"') ? -1 : word.indexOf(':');
  if (colon < 0) {
    const text = word.replaceAll('"', '').toLowerCase();
    return (pos) => lineOf(run, pos).toLowerCase().includes(text);
  }
  const [key, value] = [word.slice(0, colon), word.slice(colon + 1)];
  const event = (test) => (pos) => test(run.events[pos]);
  if (Object.hasOwn(ID_TERMS, key)) {
    const [form, expected] = ID_TERMS[key];
    if (!form.test(value)) throw new Error(`invalid condition ${word}: expected ${expected}`);
    if (key === 'node') return event((event) => involvesNode(event, value));
    if (key === 'from') return event((event) => endpointsOf(event)[0] === value);
    if (key === 'to') return event((event) => endpointsOf(event)[1] === value);
    if (key === 'client') return event(({ op }) => op?.split('.')[0] === value);
    if (key === 'op') return event(({ op, ops }) => op === value || Boolean(ops?.includes(value)));
    if (key === 'msg') return event((event) => isMessage(event) && event.msg === value);
    return event(({ fault }) => fault === value);
  }
  const { kinds, types, roles, entries } = run.about.filter;
  const known = (what, names, isMatch = (name) => name === value) => {
    const found = names.find(isMatch);
    if (!found) throw new Error(`unknown ${what} ${value}; expected one of: ${names.join(', ')}`);
    return found;
  };
  if (key === 'k') {
    const isInFamily = (kind) => kind === value || kind.startsWith(`${value}.`);
    known('event kind', [...kinds, 'log'], isInFamily);
    return event(({ k }) => isInFamily(k));
  }
  if (key === 'type') {
    const wanted = known('message type', types, (name) => name.toLowerCase() === value.toLowerCase());
    return event(({ type }) => type === wanted);
  }
  if (key === 'name') {
    const wanted = value.replaceAll('"', '');
    if (!wanted) throw new Error(`invalid condition ${word}: expected a name, as in name:MsgAppend`);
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
  const read = key === 't' ? parseDuration : parseNumber;
  const number = { __proto__: null, seq: (event) => event.seq, t: (event) => event.t, term: (event) => termNumber(event.term),
    index: logIndexOf }[key];
  if (!number) {
    throw new Error(`unknown key ${key}; expected one of: node, from, to, client, op, msg, fault, k, type, name, role, entry, term, index, seq, t`);
  }
  const [from, to] = parseRange(value, read, word);
  return event((event) => number(event) >= from && number(event) <= to);
}

/** Returns the line of text that a text search matches against. */
const lineOf = (run, pos) => `${exactTime(run.time[pos])} ${run.texts[pos]}`;

/** Returns true if an event involves the node, including as the sender or receiver of a message. */
function involvesNode(event, id) {
  if (event.k === 'op.attempt') return event.to === id;
  if (event.k === 'check.violation' || event.k === 'fault.start') return Boolean(event.nodes?.includes(id));
  if (event.k === 'admin.invoke') return event.to === id || Boolean(event.changes?.some((change) => change[1] === id));
  return isMessage(event) ? endpointsOf(event).includes(id) : event.node === id;
}

/** Returns true for the events of a message. In other events, `msg` is a text. */
const isMessage = ({ k }) => k.startsWith('msg.');

/** Returns the sender and the receiver of a message event, or nothing for other events. */
const endpointsOf = (event) => (isMessage(event) ? event.msg.split('#')[0].split('>') : []);

/** Returns the log index that an event carries, if any. */
function logIndexOf(event) {
  if (event.k === 'msg.send') return event.d.index;
  if (event.k === 'raft.truncate') return event.from;
  return event.k.startsWith('raft.') ? event.index : undefined;
}

const parseNumber = (text) => (/^\+?\d+$/.test(text) ? Number(text) : NaN);

/**
 * Parses a duration such as `1.5s`, `20ms` or `2m` into nanoseconds. Returns NaN if it is invalid.
 */
function parseDuration(text) {
  const [, whole, part = '', unit] = /^(\d+)(?:\.(\d+))?(ns|us|µs|ms|s|m|h)$/.exec(text) ?? [];
  if (!unit) return NaN;
  const scale = { ns: 1, us: 1e3, µs: 1e3, ms: 1e6, s: 1e9, m: 60e9, h: 3600e9 }[unit];
  const product = BigInt(whole + part) * BigInt(scale);
  const divisor = 10n ** BigInt(part.length);
  return product % divisor === 0n ? Number(product / divisor) : NaN;
}

/** Parses a number, range or comparison into inclusive [low, high] bounds. */
function parseRange(text, read, word) {
  const [, sign, rest] = /^(>=|<=|>|<)?(.*)$/.exec(text);
  const ends = sign ? { '>=': [read(rest), Infinity], '<=': [0, read(rest)], '>': [read(rest) + 1, Infinity],
    '<': [0, read(rest) - 1] }[sign] : rest.includes('..') ? openRange(rest, read) : [read(rest), read(rest)];
  if (ends.some((end) => Number.isNaN(end) || end < 0)) {
    throw new Error(`invalid condition ${word}: expected a value, a range a..b, or a comparison such as >=a`);
  }
  return ends;
}

function openRange(text, read) {
  const [low, high] = text.split('..');
  return [low ? read(low) : 0, high ? read(high) : Infinity];
}
