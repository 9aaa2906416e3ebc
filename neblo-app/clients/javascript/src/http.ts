/** Puts Node's HTTP client and server on streams. */

import {
  Agent,
  type ClientRequest,
  type IncomingMessage,
  type RequestListener,
  Server,
  ServerResponse,
} from 'node:http';
import type { Duplex } from 'node:stream';

import type { Dialer } from './dialer.js';
import { NebloError } from './errors.js';
import { Stream } from './stream.js';

/** Node's own method, which its types leave out. Each request passes it before it gets a socket. */
const { addRequest } = Agent.prototype as unknown as { addRequest: (this: Agent, ...args: unknown[]) => void };

/** Refuses a request that is meant for a proxy. Libraries such as axios take one from the environment, and add its password. */
class DirectAgent extends Agent {
  addRequest(request: ClientRequest, ...rest: unknown[]): void {
    if (request.hasHeader('proxy-authorization') || /^https?:/i.test(request.path)) {
      throw new NebloError('invalid', 'this request is meant for a proxy; in axios, set `proxy: false`');
    }
    addRequest.call(this, request, ...rest);
  }
}

export class StreamAgent extends DirectAgent {
  readonly #open: () => Promise<Stream>;

  constructor(open: () => Promise<Stream>) {
    super();
    this.#open = open;
  }

  override createConnection(_options: unknown, done: (error: Error | null, stream: Duplex) => void): undefined {
    this.#open().then(stream => done(null, stream), done as (error: Error) => void);
  }
}

/** It keeps no stream alive. An idle one could belong to a dead connection, and a new one costs no round trip. */
export class ServiceAgent extends DirectAgent {
  readonly #dialer: Dialer;

  constructor(dialer: Dialer) {
    super();
    this.#dialer = dialer;
  }

  override createConnection(): Duplex {
    return Stream.openInBackground(signal => this.#dialer.openSocket(signal));
  }

  override destroy(): void {
    super.destroy();
    this.#dialer.close();
  }
}

/** A clock that is a few seconds off can identify a computer. This also covers the answers that Node gives by itself. */
class ResponseWithoutDate<Request extends IncomingMessage> extends ServerResponse<Request> {
  override sendDate = false;
}

/** A server without a port. It serves the streams that `take` gives it. */
export class StreamServer extends Server {
  readonly #stopAccepting: () => void;
  #openStreams = 0;
  #isClosing = false;
  #isClosed = false;

  constructor(stopAccepting: () => void, app?: RequestListener) {
    super({ ServerResponse: ResponseWithoutDate }, app);
    this.#stopAccepting = stopAccepting;
    this.once('close', () => (this.#isClosed = true));
    // This starts its time limits for slow callers.
    process.nextTick(() => this.emit('listening'));
  }

  take(stream: Stream): void {
    this.#openStreams++;
    stream.once('close', () => {
      this.#openStreams--;
      this.#closeIfDone();
    });
    this.emit('connection', stream);
  }

  /** Without a port, Node's own call would report an error, and would not wait for the requests under way. */
  override close(done?: (error?: Error) => void): this {
    if (this.#isClosed) return super.close(done);
    if (done) this.once('close', done);
    if (this.#isClosing) return this;
    this.#isClosing = true;
    this.#stopAccepting();
    this.closeIdleConnections();
    this.#closeIfDone();
    return this;
  }

  #closeIfDone(): void {
    if (this.#isClosing && !this.#openStreams) super.close();
  }
}
