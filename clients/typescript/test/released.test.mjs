/** Checks that the package still has the API that the files in `released` list for each release. */

import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';

import { breaks, parse, publicApi } from './released/api.mjs';

const FOLDER = new URL('released/', import.meta.url);
const RELEASES = readdirSync(FOLDER)
  .filter((file) => file.endsWith('.txt'))
  .map((file) => parse(readFileSync(new URL(file, FOLDER), 'utf8')));

test('the declarations have the exports, members and parameters of every release', () => {
  const present = publicApi(fileURLToPath(new URL('../dist', import.meta.url)));
  assert.notEqual(RELEASES.length, 0);
  assert.deepEqual(RELEASES.flatMap((released) => [...breaks(released, present)]), []);
});

test('each released class and function can be imported and required', async () => {
  const require = createRequire(import.meta.url);
  for (const [path, { isInput, types }] of RELEASES.flatMap((released) => [...released])) {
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
    [old.replace(' | undefined', ''), ['f.(0) has lost undefined']],
    [`${old} | null`, ['f.().id can now be null']],
    [`${old}\nf.(1) accepts number`, ['f.(1) is new and required']],
  ]) {
    assert.deepEqual([...breaks(parse(old), parse(changed))], expected, changed);
  }
});
