/** Addresses, access files, certificates and their secrets. */

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { inspect } from 'node:util';

import { Client, ConfigurationError, UnauthenticatedError, Worker } from 'bosingak';
import { parse } from 'smol-toml';

import { cluster, fake, folder, HANG_UP, recorder } from './support.mjs';

const node = await cluster('--secure');
after(node.stop);
const access = /BOSINGAK_ACCESS=(.*)/.exec(node.output)[1];
const content = readFileSync(access, 'utf8');
const { api_key: apiKey, ca, certificate: cert, private_key: key } = parse(content);
const files = folder();

function file(name, data) {
  writeFileSync(join(files, name), data);
  return join(files, name);
}

function within(env, options) {
  const before = process.env;
  process.env = env;
  try {
    return new Client(options);
  } finally {
    process.env = before;
  }
}

function thrownBy(work) {
  try {
    work();
  } catch (error) {
    return error;
  }
  assert.fail(`${work} has not thrown`);
}

function assertNoSecret(value) {
  const printed = inspect(value, { depth: 20, showHidden: true, getters: true, maxStringLength: null });
  for (const secret of [apiKey.split('.')[1], key.split('\n')[1]]) assert.ok(!printed.includes(secret), printed);
}

const probe = (client) => client.call('GET', 'series');

test('options, files of any editor and the environment all connect', async () => {
  const wide = Buffer.from(`\uFEFF${content.replaceAll('\n', '\r\n')}`, 'utf16le');
  const withoutKey = file('no-key', content.replace(/^api_key.*/m, ''));
  for (const client of [
    new Client({ addresses: [node.address], apiKey, tls: { ca: Buffer.from(ca), cert, key } }),
    new Client({ access: file('bom', `\uFEFF${content}`), addresses: node.address }),
    new Client({ access: file('little', wide) }),
    new Client({ access: file('big', wide.swap16()) }),
    within({ BOSINGAK_ACCESS: withoutKey, BOSINGAK_API_KEY_FILE: file('key', `${apiKey}\n`), BOSINGAK_ADDRESS: '' }),
  ]) {
    await probe(client);
  }
  assert.equal(within({ BOSINGAK_NAMESPACE: 'shop' }).namespace, 'shop');
});

test('the key of the environment is not sent to an address in the options', async () => {
  const env = { BOSINGAK_ACCESS: access, BOSINGAK_API_KEY_FILE: file('key', apiKey) };
  await assert.rejects(probe(within(env, { addresses: node.address, tls: { ca } })), UnauthenticatedError);
});

test('a certificate that is not trusted fails at once', async () => {
  const error = await probe(new Client({ addresses: `https://${node.address}`, apiKey })).catch((error) => error);
  assert.ok(error instanceof ConfigurationError && /not trusted.*this cluster's CA/.test(error.message), error);
});

test('a wrong setting is named, without a secret', () => {
  for (const [options, message] of [
    [{ addresses: [] }, /^addresses: expected at least one/],
    [{ addresses: 'localhost' }, /^addresses: expected http:\/\/HOST:PORT/],
    [{ addresses: `http://user:${apiKey}@localhost:7300` }, /got "localhost:7300"$/],
    [{ access, addresses: 'http://localhost:7300' }, /^addresses: expected https:/],
    [{ access: join(files, 'absent') }, /absent: ENOENT/],
    [{ access: content }, /^access: expected the path/],
    [{ access: file('cut', content.replace(`${apiKey}"`, apiKey)) }, /cut: line \d+: expected an access file/],
    [{ access: file('misspelt', content.replace('api_key', 'apikey')) }, /misspelt: apikey: expected one of/],
    [{ access: file('half', content.replace(cert, ca)) }, /half: expected .* a certificate with its private key/],
    [{ apiKey: `Bearer ${apiKey}` }, /^apiKey: expected ID.SECRET/],
    [{ tls: { ca: 'ca.pem' } }, /^tls.ca: expected the content of a PEM file/],
    [{ tls: { ca: key } }, /^tls: expected a valid CA/],
    [{ tls: { key } }, /^tls: expected/],
    [{ tls: key }, /^tls: expected an object/],
  ]) {
    const error = thrownBy(() => within({}, options));
    assert.match(error.message, message);
    assertNoSecret(error);
  }
});

test('printed objects, errors and logs have no secret', async (t) => {
  const [logger, broken] = [recorder(), await fake(t, () => HANG_UP)];
  const client = new Client({ access, logger });
  await probe(client);
  const worker = new Worker(client).handle('t', () => {});
  const failing = new Client({ addresses: broken.address, apiKey, logger, timeout: '1ms' });
  const errors = [await client.get('absent').catch((error) => error), await probe(failing).catch((error) => error)];
  errors.push(await failing.scheduleMany([{ topic: 't', after: '1s' }]).catch((error) => error));
  assert.deepEqual(errors.map(({ name }) => name), ['NotFoundError', 'UnavailableError', 'BatchError']);
  assertNoSecret([client, worker, failing, errors, logger.lines, JSON.stringify([client, worker, errors])]);
});
