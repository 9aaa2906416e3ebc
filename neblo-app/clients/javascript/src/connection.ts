import type { Agent } from 'node:http';

import { ask, Call } from './api.js';
import type { Endpoint } from './discovery.js';
import { ignore, NebloError, warn } from './errors.js';
import { StreamAgent } from './http.js';
import { requestStream, type Stream } from './stream.js';
import { type Abortable, Outcome, PendingCall } from './waiting.js';

/** Milliseconds for the report of the end. It comes on another socket, at the same moment as the answer to `close`. */
const REPORT_TIMEOUT = 1000;

/** A connection's byte counts so far, and the round trip of its path. The counts cover all streams, with their framing. */
export interface ConnectionStats {
  readonly sentBytes: number;
  readonly receivedBytes: number;
  /** The moving average in milliseconds, once the present path is measured. */
  readonly rtt: number | undefined;
}

interface StatsAnswer {
  sent_bytes: number;
  received_bytes: number;
  rtt_ms: number | null;
}

const forgotten = new FinalizationRegistry<Call>(lease => lease.close());

/**
 * An encrypted connection between two programs that do not know each other.
 *
 * It outlives its relays, but not a restart of either node. Always close it: until then, it counts towards your limits.
 */
export class Connection {
  readonly #endpoint: Endpoint;
  /** The node holds the connection while this call is open. */
  readonly #lease: Call;
  readonly #id: string;
  readonly #end: Outcome<void>;
  readonly #streams = new Set<Stream>();
  readonly #accepting = new PendingCall(() => this.#requestStream('accept'));
  #closing: Outcome<void> | undefined;

  /** @internal */
  constructor(endpoint: Endpoint, lease: Call, id: string) {
    this.#endpoint = endpoint;
    this.#lease = lease;
    this.#id = id;
    this.#end = new Outcome(waitForEnd(lease));
    forgotten.register(this, lease);
  }

  /** Opens a stream, without a round trip to the other end. It waits while you hold 256 streams. */
  async openStream({ signal }: Abortable = {}): Promise<Stream> {
    return (await this.#requestStream('open', signal)).claim();
  }

  /** Waits for the next stream that the other end opens. Aborting the call loses none. */
  async acceptStream({ signal }: Abortable = {}): Promise<Stream> {
    return (await this.#accepting.wait(signal)).claim();
  }

  /**
   * Returns an agent for `node:http`. It sends each request over this connection, whatever host that names.
   *
   * All requests fail once the connection has ended. The agent of `Node.createAgent` dials again.
   */
  createAgent(): Agent {
    return new StreamAgent(() => this.openStream());
  }

  /** Returns whether it has ended, or is closing. */
  isClosed(): boolean {
    return this.#closing !== undefined || this.#end.isSettled;
  }

  /** Returns whether it has lost its path, and waits for another one. */
  isResuming({ signal }: Abortable = {}): Promise<boolean> {
    return ask(this.#endpoint, '/v1/resuming', { id: this.#id }, signal);
  }

  /** Returns its round trip, and the bytes that it has carried. */
  async stats({ signal }: Abortable = {}): Promise<ConnectionStats> {
    const answer = await ask<StatsAnswer>(this.#endpoint, '/v1/stats', { id: this.#id }, signal);
    return { sentBytes: answer.sent_bytes, receivedBytes: answer.received_bytes, rtt: answer.rtt_ms ?? undefined };
  }

  /**
   * Closes the connection, and waits until the other end has all bytes that you wrote.
   *
   * It waits while bytes move, and up to 60 s more. It throws if any may be lost. Aborted, it still closes.
   * End your streams first. The reader of an unfinished one gets an error, and your process a warning.
   */
  close({ signal }: Abortable = {}): Promise<void> {
    this.#closing ??= new Outcome(this.#requestClose());
    return this.#closing.wait(signal);
  }

  /** Waits until the connection has ended. It throws unless an end has closed it in order. */
  waitUntilClosed({ signal }: Abortable = {}): Promise<void> {
    return this.#end.wait(signal);
  }

  async #requestStream(verb: 'open' | 'accept', signal?: AbortSignal): Promise<Stream> {
    const stream = await requestStream(this.#endpoint, verb, this.#id, signal);
    this.#streams.add(stream.once('close', () => this.#streams.delete(stream)));
    if (this.#closing) stream.prepareForClose();
    return stream;
  }

  async #requestClose(): Promise<void> {
    this.#streams.forEach(stream => stream.prepareForClose());
    try {
      await ask(this.#endpoint, '/v1/close', { id: this.#id }).finally(() => this.#release());
    } catch (error) {
      if (!this.#closing?.isAwaited) warn('closing a connection has failed', error);
      throw error;
    }
  }

  async #release(): Promise<void> {
    await this.#end.wait(AbortSignal.timeout(REPORT_TIMEOUT)).catch(ignore);
    this.#accepting.take()?.then(stream => stream.destroy(), ignore);
    this.#lease.close();
  }
}

async function waitForEnd(lease: Call): Promise<void> {
  let event;
  while (event !== 'closed' && event !== 'broken') ({ event } = await lease.readEvent());
  // The program can still accept the last streams, but it need not stay for them.
  lease.socket.unref();
  if (event === 'broken') throw new NebloError('aborted', 'the anonymous connection broke');
}

/** Dials or accepts. */
export async function requestConnection(
  endpoint: Endpoint,
  path: string,
  fields: object,
  signal?: AbortSignal,
): Promise<Connection> {
  const lease = new Call(endpoint, path, fields);
  const { id } = await lease.readEvent<{ event: string; id: string }>(signal);
  return new Connection(endpoint, lease, id);
}
