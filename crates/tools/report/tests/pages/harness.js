// Creates reports with the `squall` binary, and opens them in a headless browser.

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';

import puppeteer from 'puppeteer-core';

export const ROOT = fileURLToPath(new URL('../../../../..', import.meta.url));
export const IS_FIREFOX = process.env.SQUALL_BROWSER === 'firefox';
export const IS_SAMPLE = Boolean(process.env.SQUALL_SAMPLE);

const SQUALL = process.env.SQUALL ?? join(ROOT, 'target/debug/squall');

/** The exit code of `squall` when it finds a violation. */
const VIOLATION = 100;

/** The time after which a step has hung, in milliseconds. It is generous, to allow for busy machines. */
const TIMEOUT = 600_000;

const scratch = mkdtempSync(join(tmpdir(), 'squall-pages-'));
process.on('exit', () => rmSync(scratch, { recursive: true, force: true }));

/** Returns the path of the first of the programs that is installed. */
export function findProgram(...names) {
  const directories = process.env.PATH.split(delimiter);
  return names.flatMap((name) => directories.map((directory) => join(directory, name))).find(existsSync);
}

/** Runs a `squall` command, which may find a violation, and returns its output. */
export function runSquall(command, cwd = scratch) {
  const env = { XDG_STATE_HOME: scratch, ...process.env };
  const { status, stdout, stderr, error } = spawnSync(SQUALL, command.split(' '), { cwd, env, encoding: 'utf8' });
  assert.ok(status === 0 || status === VIOLATION, `squall ${command}: ${error ?? stderr}`);
  return stdout;
}

/** Creates the directory `name` with `files` and runs `commands` there, unless it exists. Returns its path. */
export function squallIn(name, commands, files = {}) {
  const cwd = join(scratch, name);
  if (existsSync(cwd)) return cwd;

  mkdirSync(cwd);
  for (const [file, text] of Object.entries(files)) writeFileSync(join(cwd, file), text);
  for (const command of commands) runSquall(command, cwd);
  return cwd;
}

/** Runs a seed, and returns the path of its report. */
export function reportOfRun(name, run, files) {
  const commands = [`run ${run} --trace trace.jsonl.zst`, 'report trace.jsonl.zst'];
  return join(squallIn(name, commands, files), 'report.html');
}

/** Returns the path of the report on a history in Jepsen's format. */
export const reportOfHistory = (name, text) => join(squallIn(name, ['report history.edn'], { 'history.edn': text }), 'report.html');

/** Returns the text of a file of the repository. */
export const readSource = (path) => readFileSync(join(ROOT, path), 'utf8');

let browser;
let tab;

/** The exceptions and the errors on the console since the current page was opened. */
const errors = [];

/** For each function of the report's script that Chromium has compiled, its name and whether it has run. */
export const functions = new Map();

export async function startBrowser() {
  const names = IS_FIREFOX ? ['firefox-esr', 'firefox'] : ['chromium', 'chromium-browser', 'google-chrome'];
  const executablePath = findProgram(...names);
  assert.ok(executablePath, `none of ${names.join(', ')} is in PATH`);
  const options = IS_FIREFOX ? { browser: 'firefox' } : { pipe: true, args: ['--no-sandbox', '--disable-gpu'] };
  browser = await puppeteer.launch({ executablePath, timeout: TIMEOUT, protocolTimeout: TIMEOUT,
    defaultViewport: { width: 1280, height: 720 }, ignoreDefaultArgs: ['--hide-scrollbars'], ...options });

  // One tab shows all pages, because a new one would start a new process, as would `about:blank`.
  writeFileSync(join(scratch, 'blank.html'), '<!doctype html>');
  [tab] = await browser.pages();
  tab.setDefaultTimeout(TIMEOUT);
  tab.on('pageerror', (error) => errors.push(error.stack ?? String(error)));
  tab.on('console', (message) => message.type() === 'error' && errors.push(message.text()));
}

export const stopBrowser = () => browser?.close();

/** Loads a path or a URL afresh, and passes the tab to `use`. Fails on any error of the page. */
export async function withTab(location, use) {
  errors.length = 0;
  if (!IS_FIREFOX) await tab.coverage.startJSCoverage({ includeRawScriptCoverage: true, useBlockCoverage: false });

  try {
    await tab.goto(location.startsWith('file:') ? location : pathToFileURL(location).href);
    const result = await use(tab);
    await settle(tab);
    return result;
  } finally {
    if (!IS_FIREFOX) recordCoverage(await tab.coverage.stopJSCoverage());
    await tab.goto(pathToFileURL(join(scratch, 'blank.html')).href);
    // An error of the page explains any other failure, so it takes precedence.
    assert.deepEqual(errors, []);
  }
}

/** Like `withTab`, but waits until the report of a run or a history has been drawn. */
export function withReport(location, use) {
  return withTab(location, async (tab) => {
    await waitForReport(tab);
    return use(tab);
  });
}

export async function waitForReport(tab) {
  await tab.waitForFunction(() => window.squall || document.querySelector('#banner').textContent.startsWith('Cannot'), { polling: 50 });
  assert.doesNotMatch(await textOf(tab, '#banner'), /^Cannot/);
}

function recordCoverage(scripts) {
  for (const { rawScriptCoverage } of scripts.filter(({ url }) => url.startsWith('file:'))) {
    for (const { functionName: name, ranges: [{ startOffset, endOffset, count }] } of rawScriptCoverage.functions) {
      const id = `${endOffset}:${startOffset}`;
      functions.set(id, { name, hasRun: count > 0 || Boolean(functions.get(id)?.hasRun) });
    }
  }
}

/** Waits until the page has drawn its pending changes. */
export const settle = (tab) => tab.evaluate(() => new Promise(requestAnimationFrame));

/** Returns the address, once the page has written its pending changes to it. */
export async function addressOf(tab) {
  await tab.waitForFunction(() => !window.squall.isAddressStale, { polling: 20 });
  return tab.evaluate(() => location.href);
}

export const textOf = (tab, selector) => tab.$eval(selector, (found) => found.textContent);

/** Presses keys, one after the other. */
export async function press(tab, ...keys) {
  for (const key of keys) await tab.keyboard.press(key);
}

/** Replaces the search as a paste would, and leaves the focus in the box. */
export async function search(tab, text) {
  await tab.$eval('#query', (input, value) => {
    input.focus();
    input.value = value;
    input.dispatchEvent(new Event('input'));
  }, text);
}

/** Returns the point at a fraction of the width of an element, halfway down. */
export function pointIn(tab, selector, part) {
  return tab.$eval(selector, (found, part) => {
    const { x, y, width, height } = found.getBoundingClientRect();
    return [Math.round(x + width * part), Math.round(y + height / 2)];
  }, part);
}

export async function drag(tab, from, to) {
  await tab.mouse.move(...from);
  await tab.mouse.down();
  await tab.mouse.move(...to);
  await tab.mouse.up();
}

/** Drags over the middle of the lanes with Shift held down. */
export async function selectRange(tab) {
  await tab.keyboard.down('Shift');
  await drag(tab, await pointIn(tab, '#stage', 0.4), await pointIn(tab, '#stage', 0.7));
  await tab.keyboard.up('Shift');
}

/** Returns what each pane and each control shows. */
export function screenOf(tab) {
  return tab.evaluate(() => {
    const texts = (selector) => [...document.querySelectorAll(selector)].map((found) => found.value || found.textContent);
    squall.draw();
    const { from, to } = squall.viewport;
    return {
      range: [from, to].map((time) => Math.round(time / 1e3)),
      selected: squall.selected ?? null,
      panes: texts('#selected, #state, #logs, #hits, #contents, #table [aria-selected=true]'),
      controls: texts('#query, #key, [aria-pressed=true]'),
    };
  });
}
