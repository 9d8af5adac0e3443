// How are times, values and operations written? As `trace::text` writes them.

/** Whether the events have times. If not, the time is the number of an event, in milliseconds. */
const clock = { isReal: true };

/** All digits that are not trailing zeros: `1.303029958s`. */
function exactTime(nanos) {
  if (!clock.isReal) return `#${Math.round(nanos / 1e6)}`;
  const [whole, rest] = [Math.floor(nanos / 1e9), nanos % 1e9];
  return rest ? `${whole}.${String(rest).padStart(9, '0').replace(/0+$/, '')}s` : `${whole}s`;
}

/** To the millisecond, cut and not rounded: `1.303s`. */
function shortTime(nanos) {
  return clock.isReal ? `${(Math.floor(nanos / 1e6) / 1e3).toFixed(3)}s` : exactTime(nanos);
}

/** A text without the characters that only fill a value up. */
const unfilled = (text) => text.replace(/_{3,}/g, '…');

/** A text that is cut to `most` characters. */
function cut(text, most) {
  const all = [...text];
  return all.length > most ? `${all.slice(0, most - 1).join('')}…` : text;
}

/** A value of the store. Filling characters at its end are left out. */
function valueText(value) {
  if (value === null || value === undefined) return 'absent';
  if (typeof value !== 'object') return cut(unfilled(String(value)).replace(/…$/, ''), 14);
  return cut(`0x${value.hex}`, 14);
}

/** `put k1 7`. */
function asked({ asked: event }) {
  const words = [event.f, valueText(event.key)];
  if ('expect' in event) words.push(valueText(event.expect));
  if ('in' in event) words.push(valueText(event.in));
  return words.join(' ');
}

/** ` → 7`, or nothing. */
function answered({ answer, how }) {
  if (how === 'ok' && 'out' in answer) return ` → ${valueText(answer.out)}`;
  return { ok: '', fail: ' failed', info: ' ?', open: ' ?' }[how];
}

/** What people read of an event. */
function what(run, place) {
  return unfilled(run.texts[place].slice(run.texts[place].indexOf(' ')).trim());
}

/** The subject of an event. */
function who(run, place) {
  return run.texts[place].split(' ', 1)[0];
}

/** An element with text in it: what a run says is never markup. */
function element(name, text, attributes = {}) {
  const made = document.createElement(name);
  if (text !== undefined) made.textContent = text;
  for (const [key, value] of Object.entries(attributes)) made.setAttribute(key, value);
  return made;
}

const find = (selector) => document.querySelector(selector);
