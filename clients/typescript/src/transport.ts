/** Sends requests to any node, and retries failed ones at the next node. */

import type { Access } from './access.js';
import { Connections, type Request } from './connection.js';
import { type BosingakError, ConfigurationError, invalid, UnavailableError } from './errors.js';
import type { Json } from './responses.js';
import { backoff, pause, performance } from './time.js';
import { Turns } from './turns.js';

export const BODY_BYTES_MAX = 1 << 20;

/**
 * The connections to the running nodes of `startNode`. The last one gets the requests of all clients without an
 * explicit address, so that a test cannot reach the cluster of the developer's shell.
 */
export const testNodes: Transport[] = [];

/** The nodes of a cluster, for one namespace. It uses one node until that node fails. */
export class Transport {
  readonly #connections: Connections;
  readonly #turns = new Turns();
  readonly #nodes: readonly URL[];
  readonly #isExplicit: boolean;
  #current: URL;

  constructor(access: Access, readonly namespace: string, readonly timeoutMs: number) {
    this.#connections = new Connections(access);
    this.#nodes = access.addresses;
    this.#isExplicit = access.isExplicit;
    this.#current = this.#nodes[Math.floor(Math.random() * this.#nodes.length)] as URL;
  }

  /** Sends further requests to the next node. If several calls leave the same node, it advances only once. */
  leave(node: URL): void {
    if (this.#current === node) this.#current = this.#after(node);
  }

  #after(node: URL): URL {
    return this.#nodes[(this.#nodes.indexOf(node) + 1) % this.#nodes.length] as URL;
  }

  async call<T = Json>(request: Request): Promise<T> {
    return (await this.exchange<T>(request)).answer;
  }

  /** Returns the response, and the node that has sent it. */
  async exchange<T>(request: Request): Promise<{ node: URL; answer: T }> {
    const testNode = this.#isExplicit ? undefined : testNodes.at(-1);
    if (testNode) return testNode.exchange({ ...request, path: this.#url(request), query: {} });
    const asked = performance.now();
    if (request.timeoutMs) return this.#retry(request, asked);
    const endTurn = await this.#turns.take(request.signal);
    // The wait for a turn does not count while the cluster answers.
    return this.#retry<T>(request, Math.max(asked, this.#connections.answeredAt)).finally(endTurn);
  }

  async #retry<T>(request: Request, start: number): Promise<{ node: URL; answer: T }> {
    const { requestId, signal, timeoutMs = this.timeoutMs } = request;
    const body = typeof request.body === 'object' ? JSON.stringify(request.body) : request.body;
    const bytes = Buffer.byteLength(body ?? '');
    // The node would close the connection during the upload, which looks like its failure.
    if (bytes > BODY_BYTES_MAX) throw invalid('body', `expected at most ${BODY_BYTES_MAX} bytes, got ${bytes}`);
    const sent = { ...request, body, path: this.#url(request) };
    const [nodes, deadline, unfit] = [this.#nodes.length, start + timeoutMs, new Set<URL>()];
    if (performance.now() >= deadline && !signal?.aborted) {
      throw Object.assign(new UnavailableError('the call was not sent, because earlier ones hang'), { requestId });
    }
    let node = this.#current;
    for (let tries = 1, pauses = 0, isUnknown = false, telling: UnavailableError | undefined; ; tries++) {
      signal?.throwIfAborted();
      // Each try is limited, so that a node that hangs leaves time for the others.
      const limitMs = Math.max(Math.min(timeoutMs / Math.min(nodes + 1, 3), deadline - performance.now()), 50);
      try {
        const answer = (await this.#connections.send(node, sent, limitMs)) as T;
        if (tries > 1) this.#current = node;
        return { node, answer };
      } catch (error) {
        signal?.throwIfAborted();
        // These errors may affect only one node: it has a wrong certificate or address, or an older release.
        const isUnfit = error instanceof ConfigurationError || (error as BosingakError).reason === 'NO_SUCH_CALL';
        const failure = isUnfit && unfit.add(node).size < nodes ? new UnavailableError(String(error)) : error;
        if (!(failure instanceof UnavailableError)) throw failure;
        isUnknown ||= failure.outcomeUnknown;
        // A node that responds may lack only one partition. Other calls stay until another node does better.
        if (!failure.reason || request.isOnce) this.leave(node);
        node = this.#after(node);
        // A node that is down must not hide the reason that the others give.
        if (failure.reason || failure.outcomeUnknown || !telling?.reason) telling = failure;
        const pauseMs = failure.reason || tries >= nodes ? Math.max(failure.retryAfterMs, backoff(pauses++)) : 0;
        const isLast = (isUnknown && request.isOnce) || (tries >= nodes && request.isOneRound);
        const isLate = performance.now() + pauseMs >= deadline;
        if (isLast || isLate) throw Object.assign(telling, { outcomeUnknown: isUnknown, requestId });
        if (pauseMs > 0) await pause(pauseMs, signal);
      }
    }
  }

  #url({ path, query = {} }: Request): string {
    const pairs = Object.entries(query).flatMap(([name, all]) => [all ?? []].flat().map((one) => [name, one]));
    const search = new URLSearchParams(pairs as [string, string][]).toString();
    const prefix = path.startsWith('/') ? '' : `/v1/namespaces/${this.namespace}/`;
    return `${prefix}${path}${search && `?${search}`}`;
  }
}
