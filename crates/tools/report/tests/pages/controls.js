// Uses every control of a report, as a user would.

import assert from 'node:assert/strict';

import { addressOf, drag, pointIn, press, screenOf, selectRange } from './harness.js';

/** A search with every kind of condition. */
const EVERY_CONDITION = '-node:n9 -from:n9 -to:n9 -client:c99 -op:c99.1 -msg:n9>n1#1 -fault:f999 -k:log -type:Snapshot '
  + '-name:Nothing -role:learner -entry:conf -term:999.. -index:>999999 seq:0.. t:>=0s -"no such text"';

/** The kinds of event that have been selected in any report. */
const selectedKinds = new Set();

/** Uses every control, and checks that the key `v` then undoes all of it. */
export async function useEveryControl(tab) {
  const opening = await screenOf(tab);
  await checkEvidenceIsInView(tab);
  await checkOpensOnItsViolation(tab);

  await useMouse(tab);

  // The rest runs inside the page, because painting the screen after each action would take far longer.
  await tab.evaluate(useToolbar);
  await tab.evaluate(usePanel);
  assert.equal(await tab.evaluate(useSearch, EVERY_CONDITION), '');
  assert.ok(await tab.evaluate(useShortcuts) > 10);
  for (const kind of await tab.evaluate(selectNewKinds, [...selectedKinds])) selectedKinds.add(kind);

  if (!(await tab.$('#to-violation:not([hidden])'))) return;
  await press(tab, 'v');
  assert.deepEqual(await screenOf(tab), opening);
  assert.equal(new URL(await addressOf(tab)).hash, '');
}

/** Checks that the time axis and the lanes of the operations in the numbered steps are on the screen. */
async function checkEvidenceIsInView(tab) {
  const { inView, clients, axisOffset } = await tab.evaluate(() => ({
    inView: squall.lanesInView,
    clients: [...document.querySelectorAll('#steps strong')].flatMap(({ textContent }) => /^(c\d+)\./.exec(textContent)?.[1] ?? []),
    axisOffset: document.querySelector('#ticks').getBoundingClientRect().y - document.querySelector('#stage').getBoundingClientRect().y,
  }));
  assert.deepEqual(clients.filter((client) => !inView.includes(client)), []);
  assert.ok(Math.abs(axisOffset) < 1, `the axis is ${axisOffset} pixels from the top of the lanes`);
}

/** Checks that the page doesn't open on the report of a violation other than the one in its header. */
async function checkOpensOnItsViolation(tab) {
  const [cursor, signature] = await tab.evaluate(() => [squall.cursor, document.querySelector('#signature').textContent]);
  if (cursor?.k === 'check.violation') assert.equal(cursor.sig, signature);
}

async function useMouse(tab) {
  const [left, right] = [await pointIn(tab, '#stage', 0.4), await pointIn(tab, '#stage', 0.6)];
  await tab.mouse.click(...right);
  await tab.mouse.wheel({ deltaY: -100 });
  await tab.mouse.wheel({ deltaX: 100 });
  await drag(tab, left, right);
  await tab.mouse.click(...await pointIn(tab, '#overview', 0.5));
  await tab.mouse.click(...await pointIn(tab, '#scroll', 0.5));

  await selectRange(tab);
  assert.equal(await tab.$eval('#problem', (problem) => problem.textContent), '');
}

/** Clicks each button of the header and the toolbar, with the whole run in view, and chooses a key. */
function useToolbar() {
  const query = document.querySelector('#query');
  query.value = '';
  query.dispatchEvent(new Event('input'));
  document.querySelector('#to-fit').click();
  for (const button of document.querySelectorAll('#verdict button, #tools button, #help button')) {
    if (button.offsetParent) button.click();
    squall.draw();
  }

  const key = document.querySelector('#key');
  key.selectedIndex = key.length - 1;
  key.dispatchEvent(new Event('change'));
}

/** Opens each section of the side panel, and activates the first item of each list and each button. */
function usePanel() {
  for (const summary of document.querySelectorAll('#panel details:not([open]) > summary')) summary.click();
  for (const item of document.querySelectorAll('#story li:first-child, #faults tbody tr:first-child')) {
    (item.querySelector('button') ?? item).click();
  }
  document.querySelector('#recipe:not([hidden]) button')?.click();
  for (const at of [0, 1]) document.querySelectorAll('#selected button')[at]?.click();
}

/** Enters an invalid search and then a valid one. Returns the problem that the page then shows. */
function useSearch(valid) {
  const query = document.querySelector('#query');
  for (const text of ['k:opp', document.querySelector('.untimed') ? valid.replace('0s', '#0') : valid]) {
    query.value = text;
    query.dispatchEvent(new Event('input'));
  }
  query.dispatchEvent(new KeyboardEvent('keydown', { key: 'Enter' }));
  return document.querySelector('#problem').textContent;
}

/** Presses each key that the help lists, and the arrows in the table. Returns the number of keys. */
function useShortcuts() {
  const press = (selector, key) => document.querySelector(selector).dispatchEvent(new KeyboardEvent('keydown', { key, bubbles: true }));
  const names = { '←': 'ArrowLeft', '→': 'ArrowRight', '↑': 'ArrowUp', '↓': 'ArrowDown' };
  const keys = [...document.querySelectorAll('#help kbd')].map(({ textContent }) => names[textContent] ?? textContent);
  for (const key of keys) {
    press('body', key);
    squall.draw();
  }

  document.querySelector('#help').close();
  document.querySelector('#scroll').focus();
  press('#scroll', 'ArrowDown');
  press('#scroll', 'ArrowUp');
  return keys.length;
}

/** Selects an event of each kind that isn't among the `known` ones, and zooms in on it. Returns those kinds. */
function selectNewKinds(known) {
  document.querySelector('#to-order[aria-pressed=true]')?.click();
  document.querySelector('[data-view=all]').click();
  squall.show(0, 2e7);

  const examples = new Map(squall.events.map(({ k, how, seq }) => [`${k} ${how}`, seq]));
  for (const kind of known) examples.delete(kind);
  for (const seq of examples.values()) squall.select(seq);
  return [...examples.keys()];
}
