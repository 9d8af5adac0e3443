// Tests the reports that the `squall` binary writes, in a browser. Run them with `cargo xtask reports`.
//
// `SQUALL` is the path of the binary, and `SQUALL_BROWSER=firefox` replaces Chromium. With
// `SQUALL_SAMPLE=1`, only a few injected bugs are tried.

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';

import { testAddress, testContents, testInput, testSearch } from './behavior.js';
import { IS_FIREFOX, IS_SAMPLE, functions, startBrowser, stopBrowser } from './harness.js';
import { ETCD } from './inputs.js';
import { testOpening } from './opening.js';
import { testEveryReport, testSweepReport } from './reports.js';

describe('report', () => {
  before(startBrowser);
  after(stopBrowser);

  testOpening();
  testAddress();
  testSearch();
  testInput();
  testContents();
  testSweepReport();
  testEveryReport();

  const skip = (IS_FIREFOX || IS_SAMPLE || !ETCD) && 'needs Chromium and every report';
  it('every named function of the script has run', { skip }, (context) => {
    const all = [...functions.values()];
    const unused = all.filter(({ hasRun }) => !hasRun).map(({ name }) => name);
    context.diagnostic(`${all.length - unused.length} of ${all.length} functions have run`);
    assert.deepEqual(unused.filter(Boolean), []);
  });
});
