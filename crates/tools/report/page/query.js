// Which events does a search mean? The words of `squall inspect`, as `trace::query` reads them:
// `node:n1 type:Append -type:AppendResp term:>=2 t:1.2s..1.5s "text"`.

/** Reads a query; gives a test of a place. Throws an Error that says what was expected. */
function readQuery(run, text) {
  const words = text.match(/(?:"[^"]*"|[^\s"])+/g) ?? [];
  if ((text.match(/"/g) ?? []).length % 2) throw new Error('a quote is not closed');
  const tests = words.map((word) => {
    const isUnwanted = word.length > 1 && word.startsWith('-');
    const test = readTest(run, isUnwanted ? word.slice(1) : word);
    return isUnwanted ? (place) => !test(place) : test;
  });
  return (place) => tests.every((test) => test(place));
}

const FORMS = {
  node: [/^n\d+$/, 'like node:n1'],
  client: [/^c\d+$/, 'like client:c2'],
  op: [/^c\d+\.\d+$/, 'like op:c2.4'],
  msg: [/^n\d+>n\d+#\d+$/, 'like msg:n1>n3#88'],
  fault: [/^f\d+$/, 'like fault:f1'],
};

function readTest(run, word) {
  const colon = word.startsWith('"') ? -1 : word.indexOf(':');
  if (colon < 0) {
    const text = word.replaceAll('"', '').toLowerCase();
    return (place) => lineOf(run, place).toLowerCase().includes(text);
  }
  const [key, value] = [word.slice(0, colon), word.slice(colon + 1)];
  const event = (test) => (place) => test(run.events[place]);
  if (key in FORMS) {
    const [form, expected] = FORMS[key];
    if (!form.test(value)) throw new Error(`${word} should be ${expected}`);
    if (key === 'node') return event((event) => hasNode(event, value));
    if (key === 'client') return event(({ op }) => op?.split('.')[0] === value);
    if (key === 'op') return event(({ op, ops }) => op === value || Boolean(ops?.includes(value)));
    return event((event) => event[key] === value);
  }
  if (key === 'k') return event(({ k }) => k === value || k.startsWith(`${value}.`));
  if (key === 'type') return event(({ type }) => type?.toLowerCase() === value.toLowerCase());
  const read = key === 't' ? readDuration : readNumber;
  const number = { seq: (event) => event.seq, t: (event) => event.t, term: (event) => event.term,
    index: indexOf }[key];
  if (!number) {
    throw new Error(`there is no key ${key}; keys are node, client, op, msg, fault, k, type, term, index, seq, t`);
  }
  const [from, to] = readRange(value, read, word);
  return event((event) => number(event) >= from && number(event) <= to);
}

/** An event as one line. */
const lineOf = (run, place) => `${exactTime(run.time[place])} ${run.texts[place]}`;

/** Whether an event is about a node, as sender or receiver too. */
function hasNode(event, id) {
  if (event.k === 'op.attempt') return event.to === id;
  if (event.k === 'check.violation') return event.nodes.includes(id);
  if (event.k === 'admin.invoke') return event.to === id || Boolean(event.changes?.some((change) => change[1] === id));
  if (event.msg) return event.msg.split('#')[0].split('>').includes(id);
  return event.node === id;
}

/** The index that an event names. */
function indexOf(event) {
  if (event.k === 'msg.send') return event.d.index ?? 0;
  return event.k.startsWith('raft.') ? event.index : undefined;
}

const readNumber = (text) => (/^\+?\d+$/.test(text) ? Number(text) : NaN);

/** `1.5s`, `20ms`, `3us`, `7ns`, `2m`. */
function readDuration(text) {
  const [, whole, part = '', unit] = /^(\d+)(?:\.(\d*))?(ns|us|ms|s|m)$/.exec(text) ?? [];
  if (!unit) return NaN;
  const scale = { ns: 0, us: 3, ms: 6, s: 9, m: 9 }[unit];
  const nanos = Number(whole + part.padEnd(scale, '0').slice(0, scale));
  return unit === 'm' ? nanos * 60 : nanos;
}

/** Both ends belong to a range. */
function readRange(text, read, word) {
  const [, sign, rest] = /^(>=|<=|>|<)?(.*)$/.exec(text);
  const ends = sign ? { '>=': [read(rest), Infinity], '<=': [0, read(rest)], '>': [read(rest) + 1, Infinity],
    '<': [0, read(rest) - 1] }[sign] : rest.includes('..') ? openRange(rest, read) : [read(rest), read(rest)];
  if (ends.some(Number.isNaN)) throw new Error(`${word} should be a number, a range a..b, or >, >=, <, <= and one`);
  return ends;
}

function openRange(text, read) {
  const [low, high] = text.split('..');
  return [low ? read(low) : 0, high ? read(high) : Infinity];
}
