// The reports that several tests open.

import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

import { findProgram, readSource, reportOfHistory, reportOfRun, squallIn } from './harness.js';

/** Returns the report of a stale read. The run continues for long, so the report omits events. */
export const library = () => reportOfRun('library', 'raftexample --seed 1');

/** Returns the report of a short run with the system's log records. */
export function logged() {
  const commands = ['run raftexample --seed 1 --set limits.duration=400ms --trace trace.jsonl.zst', 'report trace.jsonl.zst --log debug'];
  return join(squallIn('logged', commands), 'report.html');
}

/** Returns the report of a short run whose trace has been changed by `edit`. */
export function edited(name, edit) {
  const original = squallIn('original', ['run steady --seed 1 --set limits.duration=300ms --trace trace.jsonl']);
  const files = { 'trace.jsonl': edit(readFileSync(join(original, 'trace.jsonl'), 'utf8')) };
  return join(squallIn(name, ['report trace.jsonl'], files), 'report.html');
}

/** Returns the report of a run whose only fault cuts the power of a node between a write and its sync. */
export function powerFailure() {
  const scenario = `about = 'One power failure.'
cluster.nodes = 3
limits.duration = '500ms'
[[fault]]
crash = { at = '300ms', for = '100ms', node = 'n1', how = 'power', effect = 1, of = 'sync', place = 'before' }
`;
  return reportOfRun('power-failure', 'crash.toml --seed 1', { 'crash.toml': scenario });
}

/** The output of `etcd --version`, or undefined if Squall can't run etcd here. */
export const ETCD = process.platform === 'linux' && process.arch === 'x64' && findProgram('etcd')
  ? spawnSync('etcd', ['--version'], { encoding: 'utf8' }).stdout : undefined;

/** Returns the report of the README's run of etcd, in which release 3.4.23 panics after a torn write. */
export function server() {
  const readme = readSource('README.md');
  const [, description] = /file=etcd\.toml\n(.*?)```/s.exec(readme);
  const [, run] = /^\$ squall run (.* --sut server:etcd\.toml)$/m.exec(readme);
  return reportOfRun('server', run, { 'etcd.toml': description });
}

/** Returns the report of a history without timestamps, in which the last of 20 clients misses a write of the first. */
export function history() {
  const line = (process, type, f, value) => `{:process ${process} :type :${type} :f :${f} :value ${value}}`;
  const clients = [...Array(20).keys()];
  const lines = [line(':nemesis', 'info', 'start', 'nil'), line(':nemesis', 'info', 'start', 'nil')];
  for (const round of [1, 2, 3]) {
    lines.push(line(0, 'invoke', 'write', round), line(0, 'ok', 'write', round));
    lines.push(...clients.map((client) => line(client, 'invoke', 'read', 'nil')));
    lines.push(...clients.map((client) => line(client, 'ok', 'read', round === 3 && client === 19 ? 2 : round)));
  }
  return reportOfHistory('history', lines.join('\n'));
}

/** Returns the directory of a sweep in which most runs have several signatures. */
export function sweep(seeds) {
  return join(squallIn('sweep', [`sweep swarm --inject-bug no-fsync --seeds ${seeds} -o sweep`]), 'sweep');
}
