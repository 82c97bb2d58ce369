/** One HTTP request to one node. It does not use `fetch`, which takes no private CA and rewrites paths. */

import http from 'node:http';
import https from 'node:https';
import type { TLSSocket } from 'node:tls';

import type { Access } from './access.js';
import { ConfigurationError, ofProblem, safely, UnavailableError } from './errors.js';
import { clearTimeout, onAbort, performance, setImmediate, setTimeout } from './time.js';

const CONNECT_MS = 2000;
const HEADERS = { 'content-type': 'application/json', 'user-agent': 'bosingak-typescript' };
const AGENT = { keepAlive: true, maxFreeSockets: 64, timeout: 30_000 };
const isTransientStatus = (status = 0) => status === 408 || status === 429 || status >= 500;

export interface Request {
  method: string;
  /** Relative to the namespace, unless it begins with a slash. */
  path: string;
  query?: Record<string, unknown>;
  /** A value, or its JSON text. */
  body?: object | string | undefined;
  requestId?: string | undefined;
  signal?: AbortSignal | undefined;
  /** Replaces the client's timeout. Such a request is a worker's or a long wait, so it needs no turn. */
  timeoutMs?: number;
  /** How long the node may hold the response beyond the time limit. */
  waitMs?: number;
  /** The request is not repeated after a try with an unknown outcome. */
  isOnce?: boolean;
  /** Each node is tried at most once. */
  isOneRound?: boolean;
}

export class Connections {
  /** The time of the last response that was no transient error. */
  answeredAt = 0;
  readonly #agent: http.Agent;
  readonly #headers: Record<string, string>;

  constructor({ tls, apiKey }: Access) {
    this.#agent = tls ? new https.Agent({ ...AGENT, secureContext: tls }) : new http.Agent(AGENT);
    this.#headers = apiKey ? { ...HEADERS, authorization: `Bearer ${apiKey}` } : HEADERS;
  }

  /** Sends a request whose path is whole and whose body is text. Returns the JSON of a successful response. */
  send(node: URL, { method, path, body, requestId, signal, waitMs = 0 }: Request, limitMs: number): Promise<unknown> {
    const isSecure = node.protocol === 'https:';
    const headers = { ...this.#headers, 'request-timeout': `${Math.floor(limitMs * 0.9)}ms` };
    const request = (isSecure ? https : http).request(node, { agent: this.#agent, method, path, headers });
    if (requestId) request.setHeader('idempotency-key', requestId);
    // After the event loop was blocked, timers run before the response that has arrived meanwhile is read.
    const limit = (ms: number, isLate = () => true) => {
      const expire = () => {
        if (!isLate()) return;
        request.destroy(new Error(`no response within ${Math.round(ms)} ms`));
        // A firewall may have dropped the idle connections too, and each would cost another timeout.
        for (const socket of Object.values(this.#agent.freeSockets).flat()) socket?.destroy();
      };
      const timer = setTimeout(() => setImmediate(expire), ms);
      request.on('close', () => clearTimeout(timer));
    };
    limit(limitMs + waitMs);
    request.on('close', onAbort(signal, () => request.destroy()));
    let isConnected = false;
    request.on('socket', (socket) => {
      if ((isConnected = request.reusedSocket)) return;
      socket.once(isSecure ? 'secureConnect' : 'connect', () => (isConnected = true));
      limit(CONNECT_MS, () => socket.connecting);
    });
    return new Promise<[http.IncomingMessage, Buffer[]]>((resolve, reject) => {
      request.on('error', reject).end(body);
      request.on('response', (response) => {
        if (!isTransientStatus(response.statusCode)) this.answeredAt = performance.now();
        const chunks: Buffer[] = [];
        response.on('data', (chunk: Buffer) => chunks.push(chunk));
        response.on('error', reject).on('end', () => resolve([response, chunks]));
      });
    }).then(
      ([response, chunks]) => answerOf(node, response, Buffer.concat(chunks).toString()),
      (cause: NodeJS.ErrnoException) => {
        // An error for several addresses of one name has only a code.
        const why = cause.message || cause.code;
        const isUntrusted = !isConnected && (request.socket as TLSSocket | null)?.authorizationError;
        const advice = `the certificate of ${node.origin} is not trusted; use an access file with this cluster's CA`;
        if (isUntrusted) throw new ConfigurationError(`${advice}: ${why}`);
        const error = new UnavailableError(`${node.origin} did not answer: ${why}`, {}, { cause });
        throw Object.assign(error, { outcomeUnknown: isConnected });
      },
    );
  }
}

function answerOf(node: URL, { statusCode: status = 0, headers }: http.IncomingMessage, body: string): unknown {
  const kind = headers['content-type']?.split(';')[0];
  const json = body.trimStart().startsWith('{') && safely(() => JSON.parse(body) as object);
  if (json && kind === 'application/json' && status < 300) return json;
  if (json && kind === 'application/problem+json') throw ofProblem({ status, ...json });
  const detail = `${node.origin} answered HTTP ${status} and not as a node does; check its port, and https://`;
  throw isTransientStatus(status) ? ofProblem({ status, detail }) : new ConfigurationError(detail, { status });
}
