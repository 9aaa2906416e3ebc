/** The connection of an HTTP client to one service. It is dialled on demand, and again after it has ended. */

import type { Socket } from 'node:net';

import { Call } from './api.js';
import { Connection } from './connection.js';
import type { Endpoint } from './discovery.js';
import { hasReason, NebloError, warn } from './errors.js';
import { requestSocket } from './stream.js';
import { Outcome } from './waiting.js';

/**
 * Milliseconds without a new stream after which a connection is left to its open streams.
 * It would otherwise tell the service when its user goes offline.
 */
const IDLE_TIMEOUT = 120_000;

export class Dialer {
  readonly #endpoint: Endpoint;
  readonly #fields: object;
  /** The call that dials, and then holds the connection. */
  #lease: Call | undefined;
  #held: { id: string; connection: Connection } | undefined;
  /** All requests wait for this one id. The work outlives them, so a dial may take longer than their time limits. */
  #connecting: Outcome<string> | undefined;
  #closing = new AbortController();
  #waitingRequests = 0;
  #idleTimer: NodeJS.Timeout | undefined;

  constructor(endpoint: Endpoint, fields: object) {
    this.#endpoint = endpoint;
    this.#fields = fields;
  }

  /** Opens a stream, and returns its socket to the node. */
  async openSocket(signal: AbortSignal): Promise<Socket> {
    const id = await this.#waitForConnection(signal);
    try {
      return await requestSocket(this.#endpoint, 'open', id, signal);
    } catch (error) {
      if (!hasReason(error, 'ended')) throw error;
    }
    // The connection has ended a moment ago, and no byte of the request has left.
    if (id === this.#held?.id) this.#release();
    return requestSocket(this.#endpoint, 'open', await this.#waitForConnection(signal), signal);
  }

  /** Ends a dial, and leaves the connection to its open streams. A later stream dials again. */
  close(): void {
    this.#closing.abort(new NebloError('ended', 'the agent is destroyed'));
    this.#closing = new AbortController();
    this.#connecting = undefined;
    this.#release();
  }

  async #waitForConnection(signal: AbortSignal): Promise<string> {
    this.#countWaiting(1);
    try {
      if (!this.#connecting || this.#connecting.isSettled) {
        this.#connecting = new Outcome(this.#connect(this.#closing.signal));
      }
      return await this.#connecting.wait(signal);
    } finally {
      this.#countWaiting(-1);
    }
  }

  /** The lease keeps the program running only while a request waits for it. */
  #countWaiting(change: number): void {
    this.#waitingRequests += change;
    this.#lease?.socket[this.#waitingRequests ? 'ref' : 'unref']();
  }

  async #connect(closing: AbortSignal): Promise<string> {
    let held = this.#held;
    // The connection may be released during the check.
    if (!(held && (await isUsable(held.connection)) && held === this.#held)) {
      closing.throwIfAborted();
      this.#release();
      const lease = (this.#lease = new Call(this.#endpoint, '/v1/dial', this.#fields));
      if (!this.#waitingRequests) lease.socket.unref();
      const { id } = await lease.readEvent<{ event: string; id: string }>(closing).catch((error: unknown) => {
        if (!this.#waitingRequests && !closing.aborted) warn('a dial has failed, and no request waits for it', error);
        throw error;
      });
      held = this.#held = { id, connection: new Connection(this.#endpoint, lease, id) };
    }
    clearTimeout(this.#idleTimer);
    this.#idleTimer = setTimeout(() => this.#release(), IDLE_TIMEOUT).unref();
    return held.id;
  }

  #release(): void {
    clearTimeout(this.#idleTimer);
    this.#lease?.close();
    this.#lease = this.#held = undefined;
  }
}

/** A connection without a path may wait for 15 minutes, while a dial soon says that the service is off. */
async function isUsable(connection: Connection): Promise<boolean> {
  // If the node cannot answer, the dial reports why.
  return !connection.isClosed() && !(await connection.isResuming().catch(() => true));
}
