/** Puts Node's HTTP client and server on streams. */

import {
  Agent,
  createServer,
  type IncomingMessage,
  type RequestListener,
  type Server,
  ServerResponse,
} from 'node:http';
import type { Duplex } from 'node:stream';

import type { Stream } from './stream.js';

export class StreamAgent extends Agent {
  readonly #open: () => Promise<Stream>;

  constructor(open: () => Promise<Stream>) {
    super();
    this.#open = open;
  }

  override createConnection(_options: unknown, done: (error: Error | null, stream: Duplex) => void): undefined {
    this.#open().then(stream => done(null, stream), done as (error: Error) => void);
  }
}

/** A clock that is a few seconds off can identify a computer. This also covers the answers that Node gives by itself. */
class ResponseWithoutDate<Request extends IncomingMessage> extends ServerResponse<Request> {
  override sendDate = false;
}

/** Returns a server without a port. It serves the streams that it gets with the event `connection`. */
export function createStreamServer(app?: RequestListener): Server {
  const server = createServer({ ServerResponse: ResponseWithoutDate }, app);
  // This starts its time limits for slow callers.
  process.nextTick(() => server.emit('listening'));
  return server;
}
