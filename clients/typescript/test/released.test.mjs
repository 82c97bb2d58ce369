/** Checks that the package has the API of the last release, but for the breaks in the changelog. */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { basename } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';

import { breaks, parse, publicApi } from './released/api.mjs';

const FOLDER = new URL('released/', import.meta.url);
const LISTS = readdirSync(FOLDER).filter((file) => file.endsWith('.txt'));
const PRESENT = publicApi(fileURLToPath(new URL('../dist', import.meta.url)));

test('the changelog lists each break of the exports, members and parameters', () => {
  assert.equal(LISTS.length, 1, 'keep only the list of the last release');
  const released = parse(readFileSync(new URL(LISTS[0], FOLDER), 'utf8'));
  // The changelog names a path without its positions: `Client.get.(1).signal` is `Client.get.signal`.
  const nameOf = (path) => path.replace(/\.[(<]\d*[)>]/g, '');
  const input = [...breaks(released, PRESENT)].map(([path, why]) => `${nameOf(path)}\t${path} ${why}\n`).join('');
  const script = fileURLToPath(new URL('../../../scripts/check-breaks', import.meta.url));
  const { status, stderr } = spawnSync(script, ['TypeScript', basename(LISTS[0], '.txt')], { input, encoding: 'utf8' });
  assert.equal(status, 0, stderr);
});

test('each declared class and function can be imported and required', async () => {
  const require = createRequire(import.meta.url);
  for (const [path, { isInput, types }] of PRESENT) {
    const isValue = !isInput && !path.includes('.') && (types.has('class') || types.has('function'));
    if (!isValue) continue;
    const [, module, name] = /^(.+)\/(.+)$/.exec(`bosingak/${path}`);
    assert.equal(typeof require(module)[name], 'function', path);
    assert.equal((await import(module))[name], require(module)[name], path);
  }
});

test('only compatible changes are accepted', () => {
  const old = 'f is function\nf.(0) accepts string | undefined\nf.() is object\nf.().id is string';
  for (const [changed, expected] of [
    [`${old}\nf.(1) accepts number | undefined\nf.().due is Date\ng is function\ng.(0) accepts string`, []],
    [old.replace('undefined', 'undefined | object\nf.(0).id accepts string'), []],
    [old.replace('.id', '.name'), ['f.().id is gone']],
    [old.replaceAll(/^f/gm, 'g'), ['f is gone']],
    [old.replace(' | undefined', ''), ['f.(0) has lost undefined']],
    [`${old} | null`, ['f.().id can now be null']],
    [`${old}\nf.(1) accepts number`, ['f.(1) is new and required']],
  ]) {
    assert.deepEqual([...breaks(parse(old), parse(changed))].map((one) => one.join(' ')), expected, changed);
  }
});
