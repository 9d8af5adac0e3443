// Tests what the controls of a report do.

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { it } from 'node:test';

import {
  addressOf, drag, pointIn, press, reportOfRun, screenOf, search, selectRange, settle, textOf, waitForReport, withReport, withTab,
} from './harness.js';
import { ETCD, edited, history, library, logged, powerFailure, server } from './inputs.js';

const NEEDS_TORN_WRITE = { skip: !ETCD?.includes('Version: 3.4.23') && 'needs etcd 3.4.23' };

const selected = (tab) => tab.evaluate(() => squall.selected);

const span = (tab) => tab.evaluate(() => squall.viewport.to - squall.viewport.from);

/** Returns true if an element lies within the visible part of a pane. */
export function isInPane(tab, selector, pane) {
  return tab.$eval(selector, (found, pane) => {
    const [inner, outer] = [found, document.querySelector(pane)].map((one) => one.getBoundingClientRect());
    return inner.height > 0 && inner.top >= outer.top - 1 && inner.bottom <= outer.bottom + 1;
  }, pane);
}

/** Selects a step, and changes the view, the key, the search, the spacing and the range. */
async function changeEverything(tab) {
  await tab.click('#steps li');
  await tab.click('[data-view=all]');
  await tab.select('#key', await tab.$eval('#key option:last-child', ({ value }) => value));
  await search(tab, 'node:n1');
  await press(tab, 'Escape', 'o', 'm', 'g', '+', '+', 'ArrowRight');
}

export function testAddress() {
  it('link and reload show the same view', async () => {
    const [address, screen] = await withReport(library(), async (tab) => {
      await changeEverything(tab);
      const shown = [await addressOf(tab), await screenOf(tab)];
      await tab.reload();
      await waitForReport(tab);
      assert.deepEqual([await addressOf(tab), await screenOf(tab)], shown);
      return shown;
    });
    await withReport(address, async (tab) => assert.deepEqual(await screenOf(tab), screen));
  });

  it('page follows a link that is pasted into its tab', () => withReport(library(), async (tab) => {
    await tab.click('#steps li');
    await press(tab, '+', '+');
    const [address, screen] = [await addressOf(tab), await screenOf(tab)];
    await changeEverything(tab);
    await addressOf(tab);

    await tab.evaluate((url) => new Promise((resolve) => {
      addEventListener('hashchange', () => resolve());
      location.href = url;
    }), address);
    assert.deepEqual(await screenOf(tab), screen);
    assert.match(await textOf(tab, '#help'), /address .* share/s);
  }));

  it('link shows the same lanes', async () => {
    const lanes = (tab) => tab.evaluate(() => squall.lanesInView);
    const [address, shown] = await withReport(history(), async (tab) => {
      const opening = await lanes(tab);
      await tab.click('#steps li');
      await tab.$eval('#stage', (stage) => (stage.scrollTop = stage.scrollHeight));
      await settle(tab);
      assert.notDeepEqual(await lanes(tab), opening);
      return [await addressOf(tab), await lanes(tab)];
    });
    await withReport(address, async (tab) => assert.deepEqual(await lanes(tab), shown));
  });

  it('invalid link still shows the report', () =>
    withReport(`file://${library()}#view=x&sel=x&log=-1&causes=1e99&range=x&lanes=x&q=%22&key=x`, async (tab) => {
      assert.equal(await textOf(tab, '#problem'), 'unterminated quote');
      assert.ok(await span(tab) > 0);
    }));
}

export function testSearch() {
  it('search wraps around in both directions', () => withReport(library(), async (tab) => {
    await press(tab, '/');
    await tab.keyboard.type('seq:3..5');
    await press(tab, 'Enter');
    assert.equal(await selected(tab), 3);
    await press(tab, 'N');
    assert.equal(await selected(tab), 5);
    await press(tab, 'n');
    assert.equal(await selected(tab), 3);
  }));

  it('search finds the text of each row', () => withReport(library(), async (tab) => {
    const missed = await tab.evaluate(() => {
      const rows = [...document.querySelectorAll('#table tr[data-pos]')];
      const texts = rows.map(({ cells }) => [...cells].slice(1).map(({ textContent }) => textContent).join(' '));
      return texts.length ? texts.filter((text) => !text.includes('"') && !squall.filter(`"${text}"`)) : ['no rows'];
    });
    assert.deepEqual(missed, []);
  }));

  it('log records are counted, selected and shared', async () => {
    const [address, screen] = await withReport(logged(), async (tab) => {
      await search(tab, 'k:log');
      const rows = await tab.$eval('#table', (table) => table.getAttribute('aria-rowcount') - 1);
      assert.ok(rows > 1);
      assert.ok((await textOf(tab, '#hits')).startsWith(`${rows.toLocaleString('en')} of `));

      const index = () => tab.$eval('#table .log[aria-selected=true]', (row) => Number(row.getAttribute('aria-rowindex')));
      await press(tab, 'Enter');
      const first = await index();
      await press(tab, 'n');
      assert.equal(await index(), first + 1);
      assert.ok((await textOf(tab, '#selected')).includes(await textOf(tab, '#table [aria-selected=true] td:last-child')));
      return [await addressOf(tab), await screenOf(tab)];
    });
    await withReport(address, async (tab) => assert.deepEqual(await screenOf(tab), screen));
  });

  it('invalid search says what to do, and moves nothing', () => withReport(library(), async (tab) => {
    const layout = () => tab.$$eval('main, #query', (all) => all.map((one) => JSON.stringify(one.getBoundingClientRect())));
    const before = await layout();
    const cases = [
      ['k:o', /did you mean op\?/],
      ['k:raft.rolle', /did you mean raft\.role/],
      ['k:op.everything', /one of: op\./],
      ["'leader'", /double quotes/],
      ['panic: invalid', /put it in quotes/],
      ['k:op', /^$/],
    ];
    for (const [text, advice] of cases) {
      await search(tab, text);
      const problem = await textOf(tab, '#problem');
      assert.match(problem, advice);
      assert.ok(problem.length < 250, problem);
      assert.deepEqual(await layout(), before);
    }
  }));

  it('even spacing follows the search', () => withReport(library(), async (tab) => {
    const columns = () => tab.evaluate(() => squall.draw() && new Set(squall.events.map(({ seq }) => squall.xOf(seq))).size);
    await press(tab, 'o');
    const all = await columns();
    await search(tab, 'seq:1..9');
    assert.equal(await columns(), 10);
    await search(tab, '"no such text"');
    await press(tab, 'Escape', 'o', 'o');
    await search(tab, '');
    assert.equal(await columns(), all);
  }));

  it('banner says that requests are omitted', () => withReport(library(), async (tab) => {
    assert.equal(await tab.evaluate(() => squall.filter('k:op.request t:>1s')), 0);
    assert.match(await textOf(tab, '#banner'), /requests/);
  }));

  it('range of a history without timestamps filters the table', () => withReport(history(), async (tab) => {
    // The second range replaces the first.
    await selectRange(tab);
    await selectRange(tab);
    const [, from, to] = /^t:#(\d+)\.\.#(\d+)$/.exec(await tab.$eval('#query', ({ value }) => value));
    assert.equal(await tab.evaluate(() => squall.hits), to - from + 1);
  }));
}

export function testInput() {
  it('keyboard reaches the steps and the faults', () => withReport(library(), async (tab) => {
    await tab.focus('#cause li:last-child button');
    await press(tab, 'Tab', 'Enter');
    const [operation] = (await textOf(tab, '#steps strong')).split(' ');
    assert.equal(await tab.evaluate(() => squall.events.find(({ seq }) => seq === squall.selected)?.op), operation);

    await tab.focus('#plan summary');
    await tab.keyboard.down('Shift');
    await press(tab, 'Tab');
    await tab.keyboard.up('Shift');
    await press(tab, 'Enter');
    assert.match(await textOf(tab, '#selected'), /fault\.start|node\.crash/);
  }));

  it('zoom keeps the selection in view', () => withReport(library(), async (tab) => {
    await tab.click('#steps li');
    const before = await span(tab);
    await press(tab, ...'+'.repeat(30));
    const { from, to, t } = await tab.evaluate(() => ({ ...squall.viewport, t: squall.events.find(({ seq }) => seq === squall.selected).t }));
    assert.ok(from <= t && t <= to && to - from < before, `${t} in ${from}..${to}`);
  }));

  it('wheel zooms even if the lanes overflow', () => withReport(history(), async (tab) => {
    assert.ok(await tab.$eval('#stage', (stage) => stage.scrollHeight > stage.clientHeight));
    const before = await span(tab);
    await tab.mouse.move(...await pointIn(tab, '#stage', 0.5));
    await tab.mouse.wheel({ deltaY: -100 });
    await tab.waitForFunction((before) => squall.viewport.to - squall.viewport.from < before, {}, before);
  }));

  it('click on a step scrolls to its lane', () => withReport(history(), async (tab) => {
    const lanes = () => tab.evaluate(() => squall.lanesInView);
    await tab.$eval('#stage', (stage) => (stage.scrollTop = stage.scrollHeight));
    assert.ok(!(await lanes()).includes('c19'));
    await tab.click('#steps li:last-child');
    assert.ok((await lanes()).includes('c19'));
  }));

  it('tooltip of the lowest lane is whole', () => withReport(library(), async (tab) => {
    const point = await tab.evaluate(() => {
      const stage = document.querySelector('#stage');
      stage.scrollTop = stage.scrollHeight;
      const { x, bottom } = stage.getBoundingClientRect();
      return [x + squall.xOf(squall.cursor.seq), bottom - 12];
    });
    await tab.mouse.move(...point);
    assert.ok(await isInPane(tab, '#tip', '#stage'));
  }));

  it('fault leads to its crash, and to the writes that were lost', () => withReport(powerFailure(), async (tab) => {
    await tab.$eval('#faults tbody tr', (row) => row.click());
    assert.equal(await tab.evaluate(() => squall.cursor.k), 'node.crash');
    assert.equal(await textOf(tab, '#selected dt'), 'unsynced');
    assert.match(await textOf(tab, '#state'), /down/);
  }));

  it('release over the timeline after a press elsewhere does nothing', () => withReport(library(), async (tab) => {
    await drag(tab, await pointIn(tab, '#legend', 0.99), await pointIn(tab, '#stage', 0.5));
    assert.equal(await selected(tab), undefined);
  }));

  it('help opens at its top, with each key beside its description', () => withReport(library(), async (tab) => {
    await press(tab, '?');
    assert.equal(await tab.$eval('#help', (help) => help.scrollTop), 0);
    const isAligned = await tab.$$eval('#help tr', (rows) => rows.every(({ cells }) => {
      const [key, text] = [...cells].map((cell) => cell.getBoundingClientRect());
      return key.top === text.top && key.right <= text.left + 1;
    }));
    assert.ok(isAligned);
  }));

  it('copy button only claims success if it has copied', () => withReport(library(), async (tab) => {
    const copyWith = async (hasClipboard) => {
      await tab.evaluate((hasClipboard) => {
        const clipboard = { writeText: async (text) => (window.copied = text) };
        Object.defineProperty(navigator, 'clipboard', { value: hasClipboard ? clipboard : undefined, configurable: true });
      }, hasClipboard);
      await tab.click('#copy');
      await settle(tab);
      return [await textOf(tab, '#copy'), await tab.evaluate(() => window.copied ?? String(getSelection()))];
    };
    const command = await textOf(tab, '#reproduce');
    assert.deepEqual(await copyWith(false), ['Press Ctrl+C', command]);
    assert.deepEqual(await copyWith(true), ['Copied', command]);

    // The other button is at the top of its text, and takes over the clipboard.
    await tab.$eval('#recipe', (recipe) => {
      recipe.open = true;
      recipe.scrollIntoView();
    });
    assert.ok(await isInPane(tab, '#recipe button', '#story'));
    await tab.click('#recipe button');
    await settle(tab);
    assert.deepEqual([await textOf(tab, '#copy'), await textOf(tab, '#recipe button')], ['Copy', 'Copied']);
  }));
}

export function testContents() {
  it('other violations can be opened', () => withReport(library(), async (tab) => {
    const count = await tab.evaluate(() => squall.events.filter(({ k }) => k === 'check.violation').length - 1);
    assert.equal(await textOf(tab, '#more'), `+${count} more`);
    await tab.click('#more');
    assert.equal((await tab.$$('#others li')).length, count);
    assert.ok(await isInPane(tab, '#others li', '#story'));
  }));

  it('headline and table number the events of a history alike', () => withReport(history(), async (tab) => {
    const [, number] = /at event (\d+)/.exec(await textOf(tab, '#sentence'));
    await tab.click('#steps li:last-child');
    assert.match(await tab.$eval('#table [aria-selected=true]', (row) => row.innerText), new RegExp(`^✗ #${number}\\s+c19\\s`));
    assert.equal(await textOf(tab, '#selected time'), `#${number}`);
  }));

  it('isolated node has the side of `inspect`, and its log shows where it ends', () => withReport(library(), async (tab) => {
    const { node, side, row, last } = await tab.evaluate(() => {
      const { fault, groups: [[node]] } = squall.events.findLast(({ groups }) => groups?.[0].length === 1 && groups[0][0] !== 'n1');
      const end = squall.events.findIndex((event) => event.k === 'fault.end' && event.fault === fault);
      const { seq, t } = squall.events[end - 1];
      squall.select(seq);
      const row = [...document.querySelectorAll('#logs tr')].find(({ textContent }) => textContent.startsWith(node));
      return { node, side: squall.sides[node], row: row.textContent, last: squall.stateAt(t)[node].last[0] };
    });
    assert.deepEqual([side, row], ['A', `${node}← ends at index ${last}`]);
  }));

  it('torn write is on the first screen', NEEDS_TORN_WRITE, () => withReport(server(), async (tab) => {
    assert.match(await textOf(tab, '#cause .lossy'), /1 write torn/);
    assert.ok(await isInPane(tab, '#cause .lossy', '#story'));
    assert.match(await textOf(tab, '#cause button'), /lost|torn/);
    const authors = await tab.evaluate(() => [...document.querySelectorAll('#table tr[data-pos]')]
      .map((row) => squall.events[row.dataset.pos]).filter(({ k, node }) => k === 'log.line' && node).map(({ node }) => node));
    assert.deepEqual([...new Set(authors)], [await tab.evaluate(() => squall.cursor.node)]);
    assert.ok(await tab.evaluate(() => squall.draw().labels.some((text) => text.includes('write torn'))));
    assert.match(await textOf(tab, '#faults'), /1 write torn/);

    await search(tab, 'torn');
    await press(tab, 'Enter');
    assert.match(await textOf(tab, '#selected'), /1 write torn/);
  }));

  it('steps for a bug report have the command, the seed and the version', () => withReport(library(), async (tab) => {
    const steps = await textOf(tab, '#recipe pre');
    assert.ok(steps.includes(await textOf(tab, '#reproduce')), steps);
    assert.match(steps, /Squall \d+\.\d+\.\d+.* seed 1 /);
  }));

  it('steps for a bug report say which rule of the protocol was broken, and how', () =>
    withReport(reportOfRun('spec', 'swarm --seed 0 --inject-bug no-fsync --set limits.stop-on-violation=true'), async (tab) => {
      assert.match(await textOf(tab, '#recipe pre'), /Result \(spec\/.*Violated property.* persists term/s);
      assert.match(await textOf(tab, '#state .named'), /reported synced/);
    }));

  it('lines that this build does not know are rows of the table', () => {
    const report = edited('unknown', (trace) => trace
      .replace('"k":"op.attempt"', '"k":"future.kind"')
      .replace('"k":"op.request"', '$&,"future_field":1')
      .replace('"role":"candidate"', '"role":"future-value"'));
    return withReport(report, async (tab) => {
      for (const text of ['future.kind', 'future_field', 'future-value']) {
        await search(tab, text);
        await press(tab, 'Enter');
        await search(tab, '');
        assert.ok((await textOf(tab, '#table [aria-selected=true]')).includes(text), text);
        assert.ok(await isInPane(tab, '#table [aria-selected=true]', '#scroll'), text);
      }
    });
  });

  it('program of the operator has a bar with its outcome', () => {
    const report = edited('operator', (trace) => trace
      .replace(/"k":"op.attempt".*/, '"k":"program.start","program":"backup"}')
      .replace(/"k":"op.ok".*/, '"k":"program.exit","program":"backup","succeeded":false,"detail":"no space"}'));
    return withReport(report, async (tab) => assert.ok(await tab.evaluate(() => squall.draw().labels.includes('backup failed'))));
  });

  it('bytes that are not printable are shown as escapes', () => {
    const report = edited('binary', (trace) => trace.replace(/("k":"op.invoke".*"key":)"\w+"/g, '$1{"hex":"61ff"}'));
    return withReport(report, async (tab) => assert.ok(await tab.evaluate(() => squall.draw().labels.some((text) => text.includes('a\\xff')))));
  });

  it('failure to load only blames a browser that lacks a feature', async () => {
    const page = readFileSync(history(), 'utf8');
    const bannerOf = (text) => {
      const path = `${history()}.broken.html`;
      writeFileSync(path, text);
      let banner;
      const opened = withTab(path, async (tab) => (banner = await (await tab.waitForSelector('#banner:not([hidden])')).evaluate((found) => found.textContent)));
      return assert.rejects(opened).then(() => banner);
    };
    assert.match(await bannerOf(page.replace('>H4sI', '>!4sI')), /bug in Squall/);
    const removal = page.replace(/<script type="module"( nonce=".*?")>/, '<script$1>delete window.DecompressionStream</script>$&');
    assert.match(await bannerOf(removal), /needs a browser from 2023/);
  });
}
