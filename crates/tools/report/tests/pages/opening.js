// Tests which violation and event a report opens on.

import assert from 'node:assert/strict';
import { it } from 'node:test';

import { isInPane } from './behavior.js';
import { press, reportOfRun, textOf, withReport } from './harness.js';
import { edited, library, powerFailure } from './inputs.js';
import { runsOfBugs } from './reports.js';

const cursor = (tab) => tab.evaluate(() => squall.cursor);

const violations = (tab) => tab.evaluate(() => squall.events.filter(({ k }) => k === 'check.violation'));

/**
 * Returns the report of a short run that ends with the violations which `describe` makes from its events. Both are in
 * the form of a trace. `describe` may also change the events.
 */
function endingWith(name, describe) {
  return edited(name, (trace) => {
    const [header, ...events] = trace.trim().split('\n').map((line) => JSON.parse(line));
    const footer = events.pop();
    const { t } = events.findLast((event) => 't' in event);
    const found = describe(events).map((violation, index) => ({
      seq: footer.events + index, t, k: 'check.violation', check: violation.sig.split('/')[0], status: 'new',
      at: t, ops: [], nodes: [], indexes: [], core: [], ...violation,
    }));
    const end = { ...footer, events: footer.events + found.length, verdict: 'fail', sig: found[0].sig, reason: found[0].msg };
    return [header, ...events, ...found, end].map((line) => `${JSON.stringify(line)}\n`).join('');
  });
}

/** Returns the report of a stall, whose trace reports another one later but at the same time. */
const twoStalls = () => endingWith('two-stalls', () => [
  { sig: 'liveness/not-converged', msg: 'n1 is down', nodes: ['n1'] },
  { sig: 'liveness/no-write', msg: 'no write has succeeded' },
]);

/** Returns the report of a final check in which the first of the disks can't be read, and the others can. */
const unreadableDisk = () => endingWith('unreadable-disk', (events) => {
  const disks = events.filter(({ k }) => k === 'disk.final-state');
  assert.ok(disks.length > 1);
  disks[0].refused = `${'a/long/path/'.repeat(20)}: the segment is missing`;
  return [{ sig: 'durability/unreadable', msg: 'recovery fails', at: disks[0].t, core: disks.map(({ seq }) => seq) }];
});

/** Returns the report of two violations, each of which happened before its last evidence. */
const provedLater = () => endingWith('proved-later', (events) => {
  const [first, second, ...later] = events.filter(({ k }) => k === 'op.ok');
  const last = later.at(-1);
  const happenedAt = ({ seq, t }) => ({ event: seq, event_t: t, at: last.t, core: [seq, last.seq] });
  return [
    { sig: 'durability/acked-not-committed', msg: 'never committed', ...happenedAt(second) },
    { sig: 'durability/acked-write-lost', msg: 'lost', ...happenedAt(first) },
  ];
});

export function testOpening() {
  it('violation opens on its own event, and not on its last evidence', () => withReport(provedLater(), async (tab) => {
    const [own, other] = await violations(tab);
    assert.equal((await cursor(tab)).seq, own.event);

    await tab.click('#more');
    await tab.click('#others button');
    assert.equal((await cursor(tab)).seq, other.event);
    assert.equal(await textOf(tab, '#others time'), `${(Math.floor(other.event_t / 1e6) / 1e3).toFixed(3)}s`);
  }));

  it('stale read opens on that read', () => withReport(library(), async (tab) => {
    const sentence = await textOf(tab, '#sentence');
    const [{ ops, event, event_t: happenedAt }] = await violations(tab);
    const { seq, k, op, t } = await cursor(tab);
    assert.deepEqual([seq, k, op, t], [event, 'op.ok', ops.at(-1), happenedAt]);
    assert.ok(sentence.startsWith(`op ${op} read`), sentence);

    assert.ok((await textOf(tab, '#steps .decisive strong')).startsWith(`${op} get`));
    assert.ok(await isInPane(tab, '#steps .decisive', '#story'));
    assert.ok(await isInPane(tab, '#recipe summary', '#story'));
  }));

  it('stall opens on its own report, and returns there', () => withReport(twoStalls(), async (tab) => {
    const [own, other] = await violations(tab);
    assert.equal(await textOf(tab, '#signature'), own.sig);
    assert.deepEqual(await cursor(tab), own);

    await tab.evaluate((seq) => squall.select(seq), other.seq);
    await press(tab, 'v');
    assert.deepEqual(await cursor(tab), own);
  }));

  it('unreadable disk opens on its node, with a whole label', () => withReport(unreadableDisk(), async (tab) => {
    assert.ok((await cursor(tab)).refused);
    const { labels, cutOff } = await tab.evaluate(() => squall.draw());
    const isItsLabel = (text) => text.startsWith('cannot recover');
    assert.deepEqual([labels.some(isItsLabel), cutOff.some(isItsLabel)], [true, false]);
  }));

  it('other violation has its own time and event', () => withReport(library(), async (tab) => {
    const [, { ops, event_t: at, t: reportedAt }] = await violations(tab);
    assert.ok(at < reportedAt);
    await tab.click('#more');
    await tab.click('#others button');
    assert.equal(await textOf(tab, '#others time'), `${(Math.floor(at / 1e6) / 1e3).toFixed(3)}s`);
    const { op, t } = await cursor(tab);
    assert.deepEqual([op, t], [ops.at(-1), at]);
  }));

  it('passing run opens on what was checked', () => withReport(powerFailure(), async (tab) => {
    assert.match(await textOf(tab, '#account'), /held: .*linearizable.*not tested/s);
    assert.ok(await isInPane(tab, '#account p', '#story'));
  }));

  it('each of a few steps is in view', () => withReport(library(), async (tab) => {
    const areVisible = await tab.$$eval('#steps b', (numbers) => numbers.map((number) => {
      const { x, y, width, height } = number.getBoundingClientRect();
      return document.elementFromPoint(x + width / 2, y + height / 2) === number;
    }));
    assert.ok(areVisible.length > 1 && areVisible.every(Boolean), String(areVisible));
  }));

  it('stall only names nodes that have a lane, and formats its code', () =>
    withReport(reportOfRun('blocked-ready-loop', runsOfBugs().get('blocked-ready-loop')), async (tab) => {
      const states = await textOf(tab, '#state');
      const named = (await textOf(tab, '#steps')).match(/n\d+/g);
      assert.deepEqual(named.filter((id) => !states.includes(id)), []);
      assert.ok(await tab.evaluate(() => squall.draw().labels.some((text) => text.includes('must make progress'))));
      assert.equal(await textOf(tab, '#sentence code'), 'limits.recovery-deadline');
    }));

  it('key `v` closes the steps for a bug report', () => withReport(library(), async (tab) => {
    await tab.click('#recipe summary');
    await press(tab, 'v');
    assert.ok(await isInPane(tab, '#why h2', '#story'));
  }));

  it('key `v` scrolls every pane back', () => withReport(library(), async (tab) => {
    const PANES = '#story, #cluster, #choice';
    const offsets = () => tab.$$eval(PANES, (panes) => panes.map(({ scrollTop }) => scrollTop));
    await tab.$$eval(PANES, (panes) => panes.forEach((pane) => {
      // This makes each pane overflow, whatever the run has put there.
      pane.style.maxHeight = '40px';
      pane.scrollTop = 20;
    }));
    assert.deepEqual(await offsets(), [20, 20, 20]);
    await press(tab, 'v');
    assert.deepEqual(await offsets(), [0, 0, 0]);
  }));
}
