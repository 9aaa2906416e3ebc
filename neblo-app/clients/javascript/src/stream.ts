import { type AddressInfo, Socket } from 'node:net';
import { Duplex } from 'node:stream';

import { Call } from './api.js';
import type { Endpoint } from './discovery.js';
import { ignore, warn } from './errors.js';
import { ABORT, Decoder, encodeHeader, END, MAX_FRAME, REFUSE } from './frames.js';

type Callback = (error?: Error | null) => void;

/** The node's longest frame. */
const BUFFER = 1 << 16;
const NODE_GONE = 'your node has stopped, or has cut this stream off';

/**
 * A stream of a connection. Use it like a socket that allows half-open connections, and handle its `error` event.
 *
 * - `end` ends your direction, and you can still read. Reading to the end leaves your direction open.
 * - The event `end` comes only if the other end has finished. Otherwise, `ECONNRESET` follows the last byte.
 * - `destroy` before the event `finish` breaks the stream, so the other end gets an error.
 * - Writes fail with `EPIPE` once the other end has gone. `read` still returns what had come, up to 64 KiB.
 */
export class Stream extends Duplex {
  /** A placeholder that RFC 5737 reserves for documentation. Apps expect an address, and would trust loopback. */
  readonly remoteAddress: string = '192.0.2.1';
  readonly remotePort: number = 0;
  readonly remoteFamily: string = 'IPv4';
  /** Another placeholder, because apps also trust their own address. */
  readonly localAddress: string = '192.0.2.2';
  readonly localPort: number = 80;
  #socket: Socket;
  /** It exists while the stream waits for its socket. An unconnected one keeps the time limit until then. */
  #opening: AbortController | undefined;
  /** The write that waits for the socket. `Duplex` starts only one at a time. */
  #heldWrite: (() => void) | undefined;
  readonly #decoder = new Decoder();
  #lastFrame = END;
  #hasWritten = false;
  #hasOutputEnded = false;
  #hasInputEnded = false;
  /** It waits until the program has read all bytes, because an error of a stream would hide them. */
  #readFailure: Error | undefined;
  #writeFailure: Error | undefined;
  /** A write that will fail, once the answer has had its chance. */
  #refusedWrite: Callback | undefined;

  /** @internal */
  constructor(socket: Socket) {
    // With `autoDestroy`, a loop that reads the request would destroy the stream before its answer.
    super({ autoDestroy: false, highWaterMark: BUFFER });
    this.#socket = socket;
    const destroyIfDone = () => this.readableEnded && this.writableFinished && this.destroy();
    this.once('end', destroyIfDone).once('finish', destroyIfDone);
  }

  /** @internal Returns a stream at once, as `net.connect` does. So a request's time limit and signal cover the dial. */
  static openInBackground(open: (signal: AbortSignal) => Promise<Socket>): Stream {
    const stream = new Stream(new Socket().on('timeout', () => stream.emit('timeout')));
    stream.#opening = new AbortController();
    open(stream.#opening.signal).then(
      socket => stream.#attach(socket),
      (error: Error) => stream.destroy(error),
    );
    return stream;
  }

  /** @internal Gives the stream to the program. Until then, it emits nothing. */
  claim(): this {
    this.#socket.on('data', (chunk: Buffer) => this.#receive(chunk));
    this.#socket.on('timeout', () => this.emit('timeout'));
    if (this.#socket.closed) this.#noteNodeGone();
    else this.#socket.on('close', () => this.#noteNodeGone());
    return this;
  }

  /** @internal Lets the other end read all that was written, and then an error, unless the program has called `end`. */
  prepareForClose(): void {
    // Closing reports what is lost. A program that reads on still gets its error.
    this.on('error', ignore);
    if (this.writableEnded || this.destroyed) return;
    if (this.#hasWritten || this.writableLength) {
      warn('a message is unfinished, so the other end gets an error: the connection was closed before `end`');
    }
    this.#lastFrame = ABORT;
    this.end();
  }

  /** Ends your direction, and then stops reading. */
  destroySoon(): void {
    if (this.writableFinished) this.destroy();
    else this.once('finish', () => this.destroy()).end();
  }

  /** Emits `timeout` after so long a silence, as a socket does. */
  setTimeout(milliseconds: number, onTimeout?: () => void): this {
    this.#socket.setTimeout(milliseconds);
    if (onTimeout) this[milliseconds ? 'once' : 'off']('timeout', onTimeout);
    return this;
  }

  /** Returns the placeholder for this end. */
  address(): AddressInfo {
    return { address: this.localAddress, family: this.remoteFamily, port: this.localPort };
  }

  /** Does nothing, because a stream never delays its bytes. */
  setNoDelay(): this {
    return this;
  }

  /** Does nothing, because the node watches the connection. */
  setKeepAlive(): this {
    return this;
  }

  override read(size?: number): ReturnType<Duplex['read']> {
    const data: unknown = super.read(size);
    this.#raiseReadFailure(data === null && Boolean(size));
    return data;
  }

  override _read(): void {
    this.#socket.resume();
  }

  override _writev(chunks: { chunk: Buffer }[], done: Callback): void {
    const parts = [];
    for (const { chunk } of chunks) {
      for (let at = 0; at < chunk.length; at += MAX_FRAME) {
        const data = chunk.subarray(at, at + MAX_FRAME);
        parts.push(encodeHeader(data.length), data);
        this.#hasWritten = true;
      }
    }
    this.#send(parts, done);
  }

  override _final(done: Callback): void {
    this.#hasOutputEnded = true;
    this.#send([encodeHeader(this.#lastFrame)], done);
    if (this.#hasInputEnded) this.#socket.end();
  }

  override _destroy(error: Error | null, done: Callback): void {
    // The node closes its side of the socket once it has all bytes.
    if (this.#hasOutputEnded && !this.#opening) this.#socket.setTimeout(0).end().resume();
    else this.#socket.destroy();
    this.#refusedWrite?.(this.#writeFailure);
    if (this.#opening) {
      this.#opening.abort();
      this.#writeFailure = error ?? createError('EPIPE', 'the stream was destroyed before it was open');
      this.#stopOpening();
    }
    done(error);
  }

  #attach(socket: Socket): void {
    if (this.destroyed) return void socket.destroy();
    socket.setTimeout(this.#socket.timeout ?? 0);
    this.#socket.destroy();
    this.#socket = socket;
    this.claim().#stopOpening();
  }

  #stopOpening(): void {
    const write = this.#heldWrite;
    this.#opening = this.#heldWrite = undefined;
    write?.();
  }

  #send(parts: Buffer[], done: Callback): void {
    if (this.#opening) return void (this.#heldWrite = () => this.#send(parts, done));
    const last = parts.pop();
    if (this.#writeFailure) return this.#refuse(done);
    if (!last) return done();
    this.#socket.cork();
    for (const part of parts) this.#socket.write(part);
    this.#socket.write(last, error => {
      if (!error) return done();
      this.#writeFailure ??= createError('EPIPE', NODE_GONE, error);
      this.#refuse(done);
    });
    this.#socket.uncork();
  }

  #refuse(done: Callback): void {
    if (this.destroyed) return done(this.#writeFailure);
    this.#refusedWrite = done;
    this.#raiseWriteFailure();
  }

  #receive(chunk: Buffer): void {
    for (const item of this.#decoder.decode(chunk)) {
      if (this.destroyed) return;
      if (item === REFUSE) this.#writeFailure ??= createError('EPIPE', 'the other end takes no more bytes');
      else if (item === END) this.#endInput();
      else if (typeof item === 'number') this.#endInput('the other end has not finished it, or the connection is lost');
      else if (!this.push(item) && !this.destroyed) this.#socket.pause();
    }
    this.#raiseWriteFailure();
  }

  #endInput(reasonForBreak?: string): void {
    if (this.#hasInputEnded) return;
    this.#hasInputEnded = true;
    if (this.#hasOutputEnded) this.#socket.end();
    // A refusal may still come.
    this.#socket.resume();
    if (!reasonForBreak) return void this.push(null);
    const message = `the stream broke before its end: ${reasonForBreak}`;
    this.#readFailure = createError('ECONNRESET', message, this.#socket.errored);
    // A reader may wait for more bytes than will come.
    if (this.readableLength) this.emit('readable');
    this.#raiseReadFailure(false);
  }

  #noteNodeGone(): void {
    if (this.destroyed) return;
    this.#writeFailure ??= createError('EPIPE', NODE_GONE, this.#socket.errored);
    this.#endInput(NODE_GONE);
    this.#raiseWriteFailure();
  }

  #raiseReadFailure(wantsMore: boolean): void {
    if (this.#readFailure && (wantsMore || !this.readableLength)) setImmediate(() => this.destroy(this.#readFailure));
  }

  #raiseWriteFailure(): void {
    if (this.#refusedWrite && (this.#hasInputEnded || this.#socket.isPaused())) {
      setImmediate(() => this.destroy(this.#writeFailure));
    }
  }
}

function createError(code: string, message: string, cause?: Error | null): Error {
  return Object.assign(new Error(message, cause ? { cause } : {}), { code });
}

export async function requestStream(
  endpoint: Endpoint,
  verb: 'open' | 'accept',
  id: string,
  signal?: AbortSignal,
): Promise<Stream> {
  return new Stream(await requestSocket(endpoint, verb, id, signal));
}

export async function requestSocket(
  endpoint: Endpoint,
  verb: 'open' | 'accept',
  id: string,
  signal?: AbortSignal,
): Promise<Socket> {
  const call = new Call(endpoint, `/v1/streams/${verb}`, { id }, true);
  await call.waitUntilAccepted(signal);
  return call.socket;
}
