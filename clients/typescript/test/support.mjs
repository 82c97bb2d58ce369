/** A cluster and a fake node for tests. */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import http from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';

// Mock timers replace the globals, and must not stop `until`.
const [realTimeout, realNow] = [setTimeout, Date.now];
const PATIENCE_MS = 30_000;

/** Returns the first value of the condition that is true. */
export async function until(condition) {
  for (const deadline = realNow() + PATIENCE_MS; ; await new Promise((resolve) => realTimeout(resolve, 10))) {
    const value = await condition();
    if (value) return value;
    assert.ok(realNow() < deadline, `timed out waiting for ${condition}`);
  }
}

/** Returns the trigger once it has this state. */
export function inState(client, id, state) {
  return until(async () => {
    const trigger = await client.get(id);
    return trigger.state === state && trigger;
  });
}

/** Returns an empty folder, which is removed when the process exits. */
export function folder(parent = tmpdir()) {
  const path = mkdtempSync(join(parent, 'bosingak-test-'));
  process.on('exit', () => rmSync(path, { recursive: true, force: true, maxRetries: 3 }));
  return path;
}

/** Returns a logger that collects its messages in `lines`. */
export function recorder() {
  const lines = [];
  return { lines, warn: (line) => lines.push(line), error: (line) => lines.push(line) };
}

/** Starts `bosingakd dev` with one node and further arguments. BOSINGAKD is its path. Call `stop` after use. */
export async function cluster(...more) {
  const data = folder();
  const ready = join(data, 'ready.json');
  const fixed = ['dev', '--nodes', '1', '--port', '0', '--set', 'cluster.partitions=4', '--ready-file', ready];
  const child = spawn(process.env.BOSINGAKD ?? 'bosingakd', [...fixed, ...more]);
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output += chunk));
  process.on('exit', () => child.kill());
  await once(child, 'spawn').catch((error) => assert.fail(`set BOSINGAKD to the path of bosingakd: ${error.message}`));
  const closed = once(child, 'close');
  await until(() => {
    assert.equal(child.exitCode, null, output);
    return output.includes('ready; press') && existsSync(ready);
  });
  const stop = async () => {
    child.kill();
    await closed;
  };
  return { address: JSON.parse(readFileSync(ready, 'utf8')).client, output, stop };
}

/** As a response of `fake`, closes the connection without an answer. */
export const HANG_UP = Symbol('hang up');

/** Returns a response of `fake` with any status, body and headers. */
export function raw(status, body, headers = {}) {
  return (response) => response.writeHead(status, headers).end(body);
}

/** Returns an error response of `fake`. */
export function problem(status, reason, more = {}) {
  const body = JSON.stringify({ status, reason, detail: `fake ${reason}`, ...more });
  return raw(status, body, { 'content-type': 'application/problem+json' });
}

/**
 * Starts a fake node until the end of the test `t`. `respond` gets each request, and returns or resolves to JSON,
 * `problem(…)`, `raw(…)` or `HANG_UP`. A request has `method`, `path`, `verb` (the path's last part), `query`,
 * `headers`, `body` and `socket`, and is also added to `requests`.
 */
export async function fake(t, respond) {
  const requests = [];
  const server = http.createServer(async (incoming, response) => {
    const { method, url, headers, socket } = incoming;
    const [path, search] = url.split('?');
    const sent = await text(incoming).catch(() => undefined);
    // A worker that stops cuts off the renewal that it is sending.
    if (sent === undefined) return;
    const [verb, query] = [path.split('/').at(-1), new URLSearchParams(search)];
    const request = { method, path, verb, query, headers, body: sent ? JSON.parse(sent) : undefined, socket };
    requests.push(request);
    const answer = await respond(request);
    if (answer === HANG_UP) socket.destroy();
    else if (typeof answer === 'function') answer(response);
    else raw(200, JSON.stringify(answer), { 'content-type': 'application/json' })(response);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const close = () => server.close().closeAllConnections();
  t.after(close);
  return { address: `127.0.0.1:${server.address().port}`, requests, close };
}
