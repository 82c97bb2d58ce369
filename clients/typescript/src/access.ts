/** Resolves the cluster's addresses and the caller's credentials from options, an access file or the environment. */

import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createSecureContext } from 'node:tls';

import { parse, TomlError } from 'smol-toml';

import * as check from './checks.js';
import { ConfigurationError, invalid, safely } from './errors.js';

/** Checks text that may contain a secret, and therefore does not quote it. */
function secret(pattern: RegExp, expected: string): check.Check<string> {
  return (field, value) => {
    if (typeof value === 'string' && pattern.test(value)) return value.trim();
    throw invalid(field, `expected ${expected}`);
  };
}

const apiKey = secret(/^\s*[!-~]+\s*$/, 'ID.SECRET, in printable ASCII without spaces');
const pemText = secret(/-----BEGIN /, 'the content of a PEM file');
const pem = (field: string, one: string | Uint8Array) => pemText(field, String(safely(() => Buffer.from(one))));

export const ACCESS = {
  /** The nodes, as a list or separated by commas. With `https://`, all connections use TLS. */
  addresses: check.list(check.text),
  /** The path of an access file with addresses, API key and certificates. Other options override it. */
  access: secret(/^.+$/, 'the path of an access file'),
  /** `ID.SECRET`. */
  apiKey,
  /** Certificates and a private key in PEM, if they are not in an access file. */
  tls: check.object({ ca: pem, cert: pem, key: pem }),
};
const FILE = { addresses: ACCESS.addresses, api_key: apiKey, ca: pem, certificate: pem, private_key: pem };

/** @internal */
export type Access = ReturnType<typeof resolve>;

/** @internal */
export function resolve({ addresses, access, apiKey, tls }: check.Checked<typeof ACCESS>) {
  const isExplicit = Boolean(addresses || access);
  // This keeps a key that is meant for one cluster from being sent to another.
  if (!isExplicit) {
    const { BOSINGAK_ADDRESS: listed, BOSINGAK_ACCESS: path, BOSINGAK_API_KEY_FILE: keyPath } = process.env;
    addresses = listed ? [listed] : undefined;
    access = path && ACCESS.access('BOSINGAK_ACCESS', path);
    if (keyPath) apiKey ??= load(keyPath, (text) => ACCESS.apiKey('the key', text));
  }
  const file = access ? load(access, (text) => check.fields(FILE, parse(text), ['addresses'])) : check.fields(FILE, {});
  const names = (addresses ?? file.addresses ?? ['127.0.0.1:7300']).join().split(/[,\s]+/).filter(Boolean);
  if (names.length === 0) throw new ConfigurationError('addresses: expected at least one, such as "127.0.0.1:7300"');
  const isSecure = [...names, ...(file.addresses ?? [])].some((name) => name.startsWith('https://'));
  const source = tls ? 'tls' : access;
  if (isSecure || file.ca || file.certificate) tls ??= { ca: file.ca, cert: file.certificate, key: file.private_key };
  return {
    addresses: names.map((name) => address(name, tls ? 'https' : 'http')),
    tls: tls && secureContext(tls, source),
    apiKey: apiKey ?? file.api_key,
    isExplicit,
  };
}

function address(name: string, scheme: string): URL {
  const hasScheme = name.includes('://');
  const whole = hasScheme ? name : `${scheme}://${name}`;
  const url = URL.canParse(whole) ? new URL(whole) : undefined;
  if (url?.href === `${scheme}://${url?.host}/` && (hasScheme || /:\d+\/?$/.test(name))) return url;
  const shown = JSON.stringify(name.slice(name.lastIndexOf('@') + 1));
  throw new ConfigurationError(`addresses: expected ${scheme}://HOST:PORT (nodes listen on 7300), got ${shown}`);
}

/** Reads and converts a text file in UTF-8, or in UTF-16 with a byte order mark, as editors save it. */
function load<T>(path: string, convert: (text: string) => T): T {
  try {
    const data = readFileSync(path);
    if (data[0] === 0xfe) data.swap16();
    return convert(data.toString(data[0] === 0xff ? 'utf16le' : 'utf8').replace(/^\uFEFF/, ''));
  } catch (error) {
    // The parser's message quotes the file, which has secrets.
    const why = error instanceof TomlError ? `line ${error.line}: expected an access file` : (error as Error).message;
    throw new ConfigurationError(`${path}: ${why}`);
  }
}

function secureContext(tls: ReturnType<typeof ACCESS.tls>, source: string | undefined) {
  // Node.js would ignore a CA that it cannot read. Its errors may quote the key.
  const isValid = (!tls.ca || safely(() => new X509Certificate(tls.ca ?? ''))) && !tls.cert === !tls.key;
  const context = isValid && safely(() => createSecureContext(tls));
  if (context) return context;
  throw new ConfigurationError(`${source}: expected a valid CA, and a certificate with its private key or neither`);
}
