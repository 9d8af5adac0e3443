// Formatting of times, values and operations, consistent with `squall_trace::text`.

/** `isReal` is false for a history without timestamps, whose events are spaced 1 ms apart. */
const clock = { isReal: true };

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

/** Replaces the underscores that pad generated values with an ellipsis. */
const collapsePadding = (text) => text.replace(/_{3,}/g, '…');

/** Truncates `text` to at most `limit` characters. */
function truncate(text, limit) {
  const all = [...text];
  return all.length > limit ? `${all.slice(0, limit - 1).join('')}…` : text;
}

/** Formats a key or value, without its padding. */
function valueText(value) {
  if (value === null || value === undefined) return 'absent';
  if (typeof value !== 'object') return truncate(collapsePadding(String(value)).replace(/…$/, ''), 14);
  return truncate(`0x${value.hex}`, 14);
}

/** Formats an operation and its arguments: `put k1 7`. */
function formatCall({ invocation: event }) {
  const parts = [event.f, valueText(event.key)];
  if ('expect' in event) parts.push(valueText(event.expect));
  if ('in' in event) parts.push(valueText(event.in));
  return parts.join(' ');
}

/** Formats the result of an operation as a suffix, such as ` → 7` or ` failed`. */
function formatResult({ completion, status }) {
  if (status === 'ok' && 'out' in completion) return ` → ${valueText(completion.out)}`;
  return { ok: '', fail: ' failed', info: ' ?', open: ' ?' }[status];
}

/** Returns the description of the event at `pos`. */
function describe(run, pos) {
  return collapsePadding(run.texts[pos].slice(run.texts[pos].indexOf(' ')).trim());
}

/** Returns the node or client at which the event at `pos` occurs. */
function actor(run, pos) {
  return run.texts[pos].split(' ', 1)[0];
}

/**
 * Creates an element. `text` is set as text content, so data from a run is never parsed as HTML.
 */
function element(name, text, attributes = {}) {
  const created = document.createElement(name);
  if (text !== undefined) created.textContent = text;
  for (const [key, value] of Object.entries(attributes)) created.setAttribute(key, value);
  return created;
}

const find = (selector) => document.querySelector(selector);
