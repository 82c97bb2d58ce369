/** The packed file in an empty project, and the examples of the README. The comment behind a log is its output. */

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

import * as bosingak from 'bosingak';
import { build } from 'esbuild';

import { cluster, folder } from './support.mjs';

const ROOT = fileURLToPath(new URL('..', import.meta.url));
const tool = (path) => join(ROOT, 'node_modules', path);
const [project, node] = [folder(), await cluster()];
after(node.stop);

const write = (name, text) => writeFileSync(join(project, name), text);
let runs = 0;

/** Runs a program in the project, with a namespace of its own. */
function run(program, ...args) {
  const inherited = Object.entries(process.env).filter(([name]) => !/^(BOSINGAK_|NODE_TEST|FORCE_COLOR)/.test(name));
  const own = { BOSINGAK_ADDRESS: node.address, BOSINGAK_NAMESPACE: `run-${runs++}` };
  const options = { cwd: project, env: { ...Object.fromEntries(inherited), ...own }, timeout: 120_000 };
  return promisify(execFile)(program, args, options).catch((error) => assert.fail(error.message + error.stdout));
}

const README = readFileSync(join(ROOT, 'README.md'), 'utf8');
const examples = [...README.matchAll(/```ts\n(.*?)```/gs)].map(([, code], n) => ({
  code,
  name: /^\/\/ (\S+)\.mts/.exec(code)?.[1] ?? `example-${n}`,
  output: [...code.matchAll(/console\.log\(.*\); \/\/ (.*\n)/g)].map(([, line]) => line).join(''),
}));

/** Each marked line must fail to compile. */
const TYPES = `import { Client, topic, Worker } from 'bosingak';
import { tracing } from 'bosingak/otel';
import { makeDelivery, outputOf } from 'bosingak/testing';
import { z } from 'zod';
const client = new Client({ interceptors: [tracing()], apiKey: undefined });
const mail = topic<{ to: string }, number>('mail');
const split = topic('split', z.string().transform((text) => text.split(',')));
export async function check(): Promise<number> {
  // @ts-expect-error
  await client.schedule(mail, { after: '1s', json: { to: 5 } });
  // @ts-expect-error
  await client.schedule(mail, { after: '1s', json: {} });
  // @ts-expect-error
  await client.schedule(mail, { after: '1s', payload: 'text' });
  // @ts-expect-error
  await client.schedule('any', { after: 5000 });
  // @ts-expect-error
  await client.schedule('any', { afer: '1s' });
  // @ts-expect-error
  await client.scheduleMany([{ topic: mail, after: '1s', json: { to: 5 } }]);
  // @ts-expect-error
  await client.debounce(mail, { id: 'a', quiet: '1s', json: {} });
  // @ts-expect-error
  await client.debounce('any', { id: 'a' });
  // @ts-expect-error
  await client.series.put('a', mail, { every: '1h', json: {} });
  // @ts-expect-error
  new Worker(client).handle(mail, (delivery) => delivery.json().from);
  // @ts-expect-error
  new Worker(client).handle(mail, (delivery) => delivery.setJsonOutput('text'));
  // @ts-expect-error
  await client.transact([{ cancel: { id: 'a' } }, { schedule: { topic: mail, id: 'a', after: '1s', json: {} } }]);
  // @ts-expect-error
  await client.schedule(split, { after: '1s', json: ['a'] });
  // @ts-expect-error
  makeDelivery({ atempt: 2 });
  outputOf(makeDelivery<{ to: string }, number>({ json: { to: 'kim' }, attempt: 2 }));
  await client.schedule(split, { after: '1s', json: 'a,b' });
  new Worker(client).handle(split, (delivery) => delivery.json().join());
  await client.scheduleMany<unknown>([{ topic: mail, json: { to: 'kim' } }, { topic: split, json: 'a' }]);
  for await (const trigger of client.list({ topic: mail })) return trigger.json().to.length;
  for await (const trigger of client.deadLetters.list({ topic: mail })) return trigger.outputJson();
  return (await client.wait(await client.schedule(mail, { after: '1s', json: { to: 'kim' } }))).outputJson();
}`;

test('the packed file installs with one dependency', async () => {
  write('package.json', '{}');
  const file = (await run('npm', 'pack', '--ignore-scripts', '--silent', ROOT)).stdout.trim();
  await run('npm', 'install', '--prefer-offline', '--no-audit', '--no-fund', `./${file}`);
  assert.deepEqual(readdirSync(join(project, 'node_modules')).sort(), ['.package-lock.json', 'bosingak', 'smol-toml']);
});

test('import and require share their classes, and another copy recognizes their errors', async () => {
  const require = createRequire(join(project, 'any.js'));
  const other = require('bosingak');
  write('both.mjs', "export * from 'bosingak';");
  const imported = await import(join(project, 'both.mjs'));
  for (const name of Object.keys(other)) assert.equal(imported[name], other[name], name);
  class Own extends bosingak.ConflictError {}
  const error = new other.AlreadyFiredError('late');
  const types = [bosingak.AlreadyFiredError, bosingak.BosingakError, bosingak.AlreadyEndedError, Own];
  assert.deepEqual(types.map((type) => error instanceof type), [true, true, false, false]);
});

test('the examples compile, and wrong types do not', async () => {
  for (const name of ['@nestjs', '@opentelemetry', '@types', 'zod']) {
    symlinkSync(tool(name), join(project, 'node_modules', name));
  }
  mkdirSync(join(project, 'src'));
  for (const { name, code } of examples) write(`src/${name}.mts`, code);
  write('src/types.cts', TYPES);
  const strict = { strict: true, exactOptionalPropertyTypes: true, skipLibCheck: true };
  const nest = { experimentalDecorators: true, emitDecoratorMetadata: true };
  const compilerOptions = { ...strict, ...nest, module: 'node16', target: 'es2022', types: ['node'], outDir: '.' };
  write('tsconfig.json', JSON.stringify({ compilerOptions, include: ['src'], exclude: [] }));
  await run(process.execPath, tool('typescript/bin/tsc'));
});

test('the examples print what they state', { concurrency: 4 }, async (t) => {
  assert.ok(examples.length >= 10);
  const check = async ({ name, output }) => {
    const { stdout, stderr } = await run(process.execPath, `${name}.mjs`);
    assert.equal(stdout, output);
    assert.doesNotMatch(stderr, /Warning/);
  };
  await Promise.all(examples.map((example) => t.test(example.name, () => check(example))));
});

test('the first example also runs through require, under Jest with fake timers, and from small bundles', async () => {
  const compiled = readFileSync(join(project, 'first.mjs'), 'utf8');
  const main = `async () => { ${compiled.replace(/import (.*) from (.*);/, 'const $1 = require($2);')} }`;
  write('first.cjs', `(${main})();`);
  const plainLog = "console.log = (...all) => process.stdout.write(all.join(' ') + '\\n');";
  write('first.test.js', `${plainLog} jest.useFakeTimers(); test('first', ${main}, 60000);`);
  const outfile = join(folder(), 'bundle.cjs');
  await build({ entryPoints: [join(project, 'first.cjs')], bundle: true, minify: true, platform: 'node', outfile });
  assert.ok(statSync(outfile).size <= 100_000, `the bundle has ${statSync(outfile).size} bytes`);
  const banner = { js: /--banner:js="(.*)"/.exec(README)[1] };
  const esm = { entryPoints: [join(project, 'first.mjs')], format: 'esm', banner, outfile: `${outfile}.mjs` };
  await build({ ...esm, bundle: true, platform: 'node' });
  const jest = [tool('jest/bin/jest.js'), '--runInBand', '--no-cache', '--config', '{"transform": {}}'];
  const ways = [['first.cjs'], jest, [outfile], [esm.outfile]].map((args) => run(process.execPath, ...args));
  for (const { stdout } of await Promise.all(ways)) assert.equal(stdout, examples[0].output);
});
