// Opens every kind of report, and uses each of its controls.

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';

import { useEveryControl } from './controls.js';
import { IS_SAMPLE, readSource, reportOfHistory, reportOfRun, runSquall, squallIn, textOf, withReport, withTab } from './harness.js';
import { ETCD, history, library, logged, powerFailure, server, sweep } from './inputs.js';

/** The injected bugs whose reports CI opens, besides that of the sweep. */
const SAMPLE = ['blocked-ready-loop'];

const NIGHTLY = { skip: IS_SAMPLE && 'not in the sample' };

/**
 * Returns a run of each injected bug. It is one that detects the bug, unless that only slows recovery.
 * @returns {Map<string, string>}
 */
export function runsOfBugs() {
  const lines = readSource('crates/cli/tests/detections.txt').trim().split('\n').map((line) => line.split(' '));
  const detecting = new Map(lines.map(([bug, scenario, seed]) => [bug, `${scenario} --seed ${seed}`]));
  const bugs = runSquall('list bugs').match(/^\S+/gm);
  return new Map(bugs.map((bug) => [bug, `${detecting.get(bug) ?? 'crashes --seed 0'} --inject-bug ${bug}`]));
}

/** Clicks each Copy button of a sweep's report, and returns the texts that reach the clipboard. */
function copyEverything(tab) {
  return tab.$$eval('.failure button', (buttons) => {
    const texts = [];
    const clipboard = { writeText: async (text) => texts.push(text) };
    Object.defineProperty(navigator, 'clipboard', { value: clipboard, configurable: true });
    buttons.forEach((button) => button.click());
    return texts;
  });
}

export function testSweepReport() {
  const command = 'sweep steady --seeds 0..2 --set limits.duration=300ms --no-require-coverage --worker-fault abort:1';
  const directory = () => squallIn('aborted', [`${command} -o sweep`]);
  const withSweep = (use) => withTab(join(directory(), 'sweep/report.html'), use);

  it('copied command runs, and copied entry matches', async () => {
    const [reproduce, entry] = await withSweep(copyEverything);
    assert.match(runSquall(reproduce.replace(/^squall /, ''), directory()), /PASS/);

    writeFileSync(join(directory(), 'known.toml'), entry);
    assert.match(runSquall(`${command} --known-failures known.toml`, directory()), /PASS .*1 with known failures/);
  });

  it('copy button of a sweep works without a clipboard', () => withSweep(async (tab) => {
    await tab.evaluate(() => Object.defineProperty(navigator, 'clipboard', { value: undefined }));
    await tab.click('.failure button');
    assert.equal(await textOf(tab, '.failure button'), 'Press Ctrl+C');
    assert.match(await tab.evaluate(() => String(getSelection())), /^squall run /);
  }));
}

export function testEveryReport() {
  it('report of a library has no error', () => withReport(library(), useEveryControl));
  it('report of a history has no error', () => withReport(history(), useEveryControl));
  it('report of a server has no error', { skip: !ETCD && 'needs etcd' }, () => withReport(server(), useEveryControl));
  it('report of a passing run has no error', NIGHTLY, () => withReport(powerFailure(), async (tab) => {
    assert.match(await textOf(tab, '#word'), /PASS/);
    await useEveryControl(tab);
  }));
  it('report with log records has no error', NIGHTLY, () => withReport(logged(), useEveryControl));

  it('report of a linearizable history has no error', NIGHTLY, () => {
    const files = { 'history.jsonl': readSource('crates/cli/tests/histories/register-500.jsonl') };
    return withReport(join(squallIn('linearizable', ['report history.jsonl'], files), 'report.html'), useEveryControl);
  });

  it('report of a history with one invocation has no error', NIGHTLY, () =>
    withReport(reportOfHistory('tiny', '{:process 0 :type :invoke :f :read}'), useEveryControl));

  it('every report that a sweep links to has no error', async () => {
    const links = await withTab(join(sweep(IS_SAMPLE ? '14..15' : '0..40'), 'report.html'), async (tab) => {
      const areInView = (all) => all.every((summary) => summary.getBoundingClientRect().bottom <= innerHeight);
      assert.ok(await tab.$$eval('.failure > summary', areInView));
      await tab.$$eval('summary', (all) => all.forEach((summary) => summary.click()));
      assert.match(await textOf(tab, 'h1'), /FAIL/);
      await tab.$$eval('details', (all) => all.forEach((details) => details.setAttribute('open', '')));
      await tab.click('.failure button');
      await tab.waitForFunction(() => document.querySelector('.failure button').textContent !== 'Copy');
      return tab.$$eval('a', (all) => all.map(({ href }) => href));
    });
    assert.ok(links.length > 0);
    for (const link of links) await withReport(link, useEveryControl);
  });

  for (const [bug, run] of [...runsOfBugs()].filter(([bug]) => !IS_SAMPLE || SAMPLE.includes(bug))) {
    it(`report of the bug ${bug} has no error`, () => withReport(reportOfRun(bug, run), useEveryControl));
  }
}
