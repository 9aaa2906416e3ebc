import type { RequestListener, Server } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';

import { RECONNECT_PAUSE, subscribe } from './api.js';
import { type Connection, requestConnection } from './connection.js';
import type { Endpoint } from './discovery.js';
import { hasReason, ignore, NebloError, warn } from './errors.js';
import { StreamServer } from './http.js';
import { requestStream, type Stream } from './stream.js';
import { type Abortable, Outcome, PendingCall, runAbortable } from './waiting.js';

/** Only the event `listening` has an id and an address. */
interface ListenEvent {
  event: string;
  id: string;
  address: string;
}

type Handler = (stream: Stream) => unknown;

/** Accepts anonymous connections. It waits while the node is off, and keeps your program running until you close it. */
export class Listener {
  /** The address that callers dial. */
  readonly address: string;
  /** Its reason says why the listener has ended. */
  readonly #ending: AbortController;
  readonly #nextConnection: PendingCall<Connection>;
  readonly #nextStream: PendingCall<Stream>;
  /** The node's name for the listener. It changes with each restart. */
  #id: string;
  #markReady = ignore;
  #readiness = this.#expectReadiness();
  #isClosed = false;

  /** @internal */
  constructor(
    endpoint: Endpoint,
    first: ListenEvent,
    events: AsyncIterable<ListenEvent | NebloError>,
    ending: AbortController,
  ) {
    const { signal } = ending;
    this.address = first.address;
    this.#id = first.id;
    this.#ending = ending;
    this.#nextConnection = this.#callAcrossRestarts(id => requestConnection(endpoint, '/v1/accept', { id }, signal));
    this.#nextStream = this.#callAcrossRestarts(id => requestStream(endpoint, 'accept', id, signal));
    this.#follow(events).catch((error: unknown) => {
      ending.abort(error);
      this.#markReady();
    });
  }

  /** Waits until others can dial it for the first time since the node's start. It has no deadline. */
  async ready({ signal }: Abortable = {}): Promise<void> {
    await this.#readiness.wait(signal);
    this.#ending.signal.throwIfAborted();
  }

  /** Waits for the next connection. Aborting the call loses none. */
  accept({ signal }: Abortable = {}): Promise<Connection> {
    return this.#nextConnection.wait(signal);
  }

  /** Waits for the next stream of any caller. Use it in place of `accept`. Aborting the call loses none. */
  async acceptStream({ signal }: Abortable = {}): Promise<Stream> {
    return (await this.#nextStream.wait(signal)).claim();
  }

  /**
   * Runs `handler` for each stream, until the listener is closed. An async handler's return closes the stream.
   * A handler that returns no promise ends the stream itself, as one of `net.createServer` does.
   *
   * An exception resets the stream. That, and each error of a stream, becomes a warning of the process.
   */
  serve(handler: Handler): Promise<void> {
    return this.#acceptAll(stream => void runHandler(handler, stream));
  }

  /**
   * Serves an app of `node:http` or Express. It opens no port, and sends no `Date`.
   *
   * The server emits `error` if the listener fails.
   * Closing it closes the listener, and its event `close` comes after the last request.
   */
  serveHttp(app?: RequestListener): Server {
    const server = new StreamServer(() => this.close(), app);
    this.#acceptAll(stream => server.take(stream)).catch((error: unknown) => server.emit('error', error));
    return server;
  }

  /** Refuses new callers. The connections and streams that you have accepted go on. */
  close(): void {
    this.#isClosed = true;
    this.#ending.abort(new NebloError('ended', 'the listener is closed'));
    this.#nextStream.take()?.then(stream => stream.destroy(), ignore);
    this.#nextConnection
      .take()
      ?.then(connection => connection.close())
      .catch(ignore);
  }

  async #acceptAll(handle: (stream: Stream) => void): Promise<void> {
    try {
      for (;;) handle(await this.acceptStream());
    } catch (error) {
      if (!this.#isClosed) throw error;
    }
  }

  #expectReadiness(): Outcome<void> {
    return new Outcome(new Promise<void>(resolve => (this.#markReady = resolve)));
  }

  async #follow(events: AsyncIterable<ListenEvent | NebloError>): Promise<void> {
    for await (const event of events) {
      if (event instanceof NebloError) {
        if (this.#readiness.isSettled) this.#readiness = this.#expectReadiness();
      } else if (event.event === 'ready') {
        this.#markReady();
      } else if (event.event === 'listening') {
        if (event.address !== this.address) {
          throw new NebloError('ended', 'the node has a new identity, so the listener has lost its address');
        }
        this.#id = event.id;
      }
    }
  }

  #callAcrossRestarts<T>(call: (id: string) => Promise<T>): PendingCall<T> {
    return new PendingCall(async () => {
      for (;;) {
        await this.ready();
        try {
          return await call(this.#id);
        } catch (error) {
          if (this.#isClosed || !hasReason(error, 'not_running', 'ended')) throw error;
        }
        await sleep(RECONNECT_PAUSE);
      }
    });
  }
}

async function runHandler(handler: Handler, stream: Stream): Promise<void> {
  stream.on('error', error => warn('a stream broke', error));
  try {
    const result = handler(stream);
    if (!isThenable(result)) return;
    await result;
    stream.destroySoon();
  } catch (error) {
    if (error !== stream.errored) warn('a handler has failed, so its stream is reset', error);
    stream.destroy();
  }
}

function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as Partial<PromiseLike<unknown>> | null | undefined)?.then === 'function';
}

export async function startListener(endpoint: Endpoint, fields: object, signal?: AbortSignal): Promise<Listener> {
  const ending = new AbortController();
  const events = subscribe<ListenEvent>(endpoint, '/v1/listen', fields, ending.signal);
  const { value: first } = await runAbortable(events.next(), signal, () => ending.abort());
  if (first instanceof NebloError) throw first;
  return new Listener(endpoint, first, events, ending);
}
