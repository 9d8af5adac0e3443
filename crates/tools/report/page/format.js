// Formatting of times, values and operations, consistent with `squall_trace::text`.

/** `isReal` is false for a history without timestamps, whose events are spaced 1 ms apart. */
const clock = { isReal: true };

/** For an imported history, `history` has the name of its model and whether it has keys. */
const notation = { history: null };

/** Formats a time at full precision, without trailing zeros: `1.303029958s`. */
function exactTime(nanos) {
  if (!clock.isReal) return `#${Math.round(nanos / 1e6)}`;
  const [whole, rest] = [Math.floor(nanos / 1e9), nanos % 1e9];
  return rest ? `${whole}.${String(rest).padStart(9, '0').replace(/0+$/, '')}s` : `${whole}s`;
}

/** Formats a time truncated to milliseconds: `1.303s`. */
function shortTime(nanos) {
  return clock.isReal ? `${(Math.floor(nanos / 1e6) / 1e3).toFixed(3)}s` : exactTime(nanos);
}

/** Formats a time truncated to microseconds: `1.303029s`. */
function preciseTime(nanos) {
  return clock.isReal ? `${(Math.floor(nanos / 1e3) / 1e6).toFixed(6)}s` : exactTime(nanos);
}

/** Formats a duration with three significant digits: `3.18s`, `250ms`. */
function duration(nanos) {
  const [unit, scale] = [['s', 1e9], ['ms', 1e6], ['µs', 1e3]].find(([, scale]) => nanos >= scale) ?? ['ns', 1];
  return `${nanos >= 1e12 ? Math.round(nanos / scale) : Number((nanos / scale).toPrecision(3))}${unit}`;
}

/** Formats a number with the singular or plural form of a noun: `1 event`, `1,200 events`. */
const quantity = (number, noun) => `${number.toLocaleString('en')} ${noun}${number === 1 ? '' : 's'}`;

/** Replaces the underscores that pad generated values with an ellipsis. */
const collapsePadding = (text) => text.replace(/_{3,}/g, '…');

/** Truncates `text` to at most `limit` characters. */
function truncate(text, limit) {
  const all = [...text];
  return all.length > limit ? `${all.slice(0, limit - 1).join('')}…` : text;
}

/** Leaves out the words between an exit and its fatal message, which would push that out of view. */
function leadWithFatalMessage(text) {
  return text.replace(/the process [^:]* after it logged: /, '… ');
}

/** Formats a byte, given in hex, as its character if that is printable, and otherwise as `\xff`. */
function byteText(hex) {
  const byte = parseInt(hex, 16);
  return byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : `\\x${hex.padStart(2, '0')}`;
}

/** Formats a key or value in at most `limit` characters, without its padding. */
function valueText(value, limit = 16) {
  if (value === null || value === undefined) return notation.history ? 'nil' : 'absent';
  const text = typeof value === 'object' ? value.hex.replace(/../g, byteText)
    : String(value).replace(/[\x00-\x1f]/g, (control) => byteText(control.charCodeAt(0).toString(16)));
  return truncate(collapsePadding(text).replace(/…$/, ''), limit) || '""';
}

/** Formats an operation and its arguments: `put k1 7`. */
function formatCall({ invocation: event }, limit = 16) {
  const { model, keyed = true } = notation.history ?? {};
  const key = keyed ? [valueText(event.key, limit)] : [];
  if (model === 'mutex') return [event.in === 'held' ? 'acquire' : 'release', ...key].join(' ');
  if (event.f === 'call') return [...key, valueText(String(event.in).replace(/^[^.]*\./, ''), limit + 10)].join(' ');
  const name = (!keyed && { get: 'read', put: 'write' }[event.f]) || event.f;
  const values = ['expect', 'in'].filter((field) => field in event).map((field) => valueText(event[field], limit));
  // The keys and values of a Jepsen history are often both small numbers, so mark which is which.
  const target = model && values.length ? key.map((text) => `${text}:`) : key;
  return [name, ...target, ...values].join(' ');
}

/** Formats the result of an operation as a suffix, such as ` → 7` or ` failed`. */
function formatResult({ completion, status }, limit = 16) {
  const hasResult = status === 'ok' && 'out' in completion && notation.history?.model !== 'mutex';
  return hasResult ? ` → ${valueText(completion.out, limit)}` : { ok: '', fail: ' failed', info: ' ?', open: ' ?' }[status];
}

/** Returns the description of the event at `pos`. */
function describe(run, pos) {
  return collapsePadding(run.texts[pos].slice(run.texts[pos].indexOf(' ')).trim());
}

/** Like `describe`, but leaves the nodes that have never started, and so have no lane, out of each set. */
function describeStep(run, pos) {
  const shown = (set) => set.split(' ').filter((id) => run.nodes.has(id)).join(' ') || set;
  return describe(run, pos).replace(/(?<=\{)n\d+( n\d+)*(?=\})/g, shown);
}

/** Returns the node or client at which the event at `pos` occurs. */
function actor(run, pos) {
  return run.texts[pos].split(' ', 1)[0];
}

/**
 * Creates an element whose `content` is a text, or an array of elements and texts. Data from a run
 * is never parsed as HTML.
 */
function element(name, content, attributes = {}) {
  const created = document.createElement(name);
  if (Array.isArray(content)) created.append(...content);
  else if (content !== undefined) created.textContent = content;
  for (const [key, value] of Object.entries(attributes)) created.setAttribute(key, value);
  return created;
}

const find = (selector) => document.querySelector(selector);

/** Returns whether a term packs a number and a node, as described for `squall_system::RaftTerm`. */
const isTermPair = (term) => term >= 2 ** 52 && term < 2 ** 53;

/** Returns the number by which the library knows a term. */
const termNumber = (term) => (isTermPair(term) ? Math.floor((term - 2 ** 52) / 2 ** 30) : term);

/** Formats a term, as in `3` or `3/n2`. An unknown term stays unknown. */
const termText = (term) => (isTermPair(term) ? `${termNumber(term)}/n${term % 64}` : term);
