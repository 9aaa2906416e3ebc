/** Calls the node's API. Each call has a socket of its own, so a slow one holds up no other. */

import { type IncomingMessage, request } from 'node:http';
import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';

import type { Endpoint } from './discovery.js';
import { hasReason, ignore, NebloError } from './errors.js';
import { Outcome, runAbortable } from './waiting.js';

/** Milliseconds between attempts to reach a node that is off. */
export const RECONNECT_PAUSE = 250;
/** The longest answer or event. The longest post takes 11 KiB. */
const MAX_ANSWER = 1 << 20;
const STOPPED = 'the NEBLO node has stopped';
const UPGRADE = ['connection', 'upgrade', 'upgrade', 'neblo-stream'];

interface Failure {
  message: string;
  reason?: string;
  retryable?: boolean;
  retry_after_ms?: number;
}

/** One request and its answer. */
export class Call {
  readonly socket: Socket;
  readonly #response: Promise<IncomingMessage>;
  #lines: AsyncGenerator<string, void> | undefined;

  constructor(endpoint: Endpoint, path: string, fields?: object, upgrades = false) {
    const body = fields ? JSON.stringify(fields) : '';
    const headers = ['host', '127.0.0.1', 'content-type', 'application/json', ...endpoint.header];
    headers.push('content-length', String(Buffer.byteLength(body)), ...(upgrades ? UPGRADE : []));
    this.socket = connect(endpoint.address).on('error', ignore);
    this.#response = new Promise((resolve, reject) => {
      request({ method: fields ? 'POST' : 'GET', path, headers, createConnection: () => this.socket }, resolve)
        .on('upgrade', (response, socket, firstBytes) => {
          socket.unshift(firstBytes);
          resolve(response);
        })
        .on('error', error => reject(explainUnreachable(endpoint, error)))
        .end(body);
    });
  }

  close(): void {
    this.socket.destroy();
  }

  /** Waits until the node has accepted the request. Like the two reads, it closes the call if it fails or is aborted. */
  waitUntilAccepted(signal?: AbortSignal): Promise<void> {
    return this.#guard(this.#checkStatus(), signal);
  }

  readAnswer<T>(signal?: AbortSignal): Promise<T> {
    return this.#guard(
      this.#checkStatus().then(() => this.#readLine<T>()),
      signal,
    );
  }

  async readEvent<T extends { event: string }>(signal?: AbortSignal): Promise<T> {
    const event = await this.readAnswer<T & Failure>(signal);
    if (event.event !== 'error') return event;
    this.close();
    throw decodeFailure(event);
  }

  async #guard<T>(work: Promise<T>, signal?: AbortSignal): Promise<T> {
    try {
      return await runAbortable(work, signal, () => this.close());
    } catch (error) {
      this.close();
      throw error;
    }
  }

  async #checkStatus(): Promise<void> {
    const { statusCode } = await this.#response;
    if (statusCode === 200 || statusCode === 101) return;
    const answer = await this.#readLine<{ error?: Failure } | null>();
    const failure = answer?.error ?? { message: `the node answers ${statusCode}` };
    if (!failure.reason && (statusCode === 404 || failure.message.includes('unknown field'))) {
      const message = 'the running NEBLO node is too old for this program: upgrade `neblo`, and restart it';
      throw new NebloError('node_too_old', message);
    }
    throw decodeFailure(failure);
  }

  async #readLine<T>(): Promise<T> {
    this.#lines ??= readLines(await this.#response);
    const line = await this.#lines.next();
    if (line.done) throw new NebloError('not_running', STOPPED);
    try {
      return JSON.parse(line.value) as T;
    } catch (cause) {
      throw new NebloError('invalid', "cannot understand the node's answer", { cause });
    }
  }
}

/** `readline` would read ahead of a program that stalls, and has no limit for a line. */
async function* readLines(response: IncomingMessage): AsyncGenerator<string, void> {
  let rest = '';
  try {
    for await (const text of response.setEncoding('utf8')) {
      const lines = (rest + String(text)).split('\n');
      rest = lines.pop() ?? '';
      yield* lines;
      if (rest.length > MAX_ANSWER) break;
    }
  } catch (cause) {
    throw new NebloError('not_running', STOPPED, { cause });
  }
  if (rest) yield rest;
}

function decodeFailure({ reason = 'invalid', message, retryable = false, retry_after_ms }: Failure): NebloError {
  return new NebloError(reason, message, { isRetryable: retryable, retryAfter: retry_after_ms });
}

function explainUnreachable(endpoint: Endpoint, cause: NodeJS.ErrnoException): NebloError {
  if (cause.code === 'EACCES') {
    const message = 'the NEBLO node belongs to another user: ask for a token from `neblo grant`';
    return new NebloError('forbidden', message, { cause });
  }
  if (cause.code === 'EMFILE') {
    const message = 'this process is at its limit of open files, and each call takes one: try again when one has ended';
    return new NebloError('limit', message, { cause, isRetryable: true, retryAfter: 1000 });
  }
  const isOff = cause.code === 'ENOENT' || cause.code === 'ECONNREFUSED';
  const message = isOff ? endpoint.offMessage : `cannot reach the NEBLO node: ${cause.message}`;
  return new NebloError('not_running', message, { cause });
}

export function ask<T>(endpoint: Endpoint, path: string, fields?: object, signal?: AbortSignal): Promise<T> {
  const call = new Call(endpoint, path, fields);
  return call.readAnswer<T>(signal).finally(() => call.close());
}

/** The aborted calls of `askOnce` that have an answer, or may still get one. */
const unclaimed = new Map<string, { call: Call; answer: Outcome<unknown> }>();

/** Like `ask`. But an aborted call goes on. The next equal call gets its answer, and sends nothing. */
export async function askOnce<T>(endpoint: Endpoint, path: string, fields: object, signal?: AbortSignal): Promise<T> {
  signal?.throwIfAborted();
  const key = JSON.stringify([endpoint, path, fields]);
  for (let earlier; (earlier = unclaimed.get(key));) {
    const socket = earlier.call.socket.ref();
    await earlier.answer.waitUntilSettled(signal).finally(() => socket.unref());
    if (unclaimed.get(key) === earlier && unclaimed.delete(key)) return earlier.answer.promise as Promise<T>;
  }
  const call = new Call(endpoint, path, fields);
  const answer = new Outcome(call.readAnswer<T>().finally(() => call.close()));
  try {
    await answer.waitUntilSettled(signal);
  } catch (reason) {
    // A closed socket would make the node drop an answer that is ready.
    call.socket.unref();
    unclaimed.set(key, { call, answer });
    answer.promise.catch(() => unclaimed.get(key)?.call === call && unclaimed.delete(key));
    throw reason;
  }
  return answer.promise;
}

/** Yields the events of a long call, and one error each time that the node goes. Then it sends `fields` again. */
export async function* subscribe<T extends { event: string }>(
  endpoint: Endpoint,
  path: string,
  fields: object,
  signal: AbortSignal,
): AsyncGenerator<T | NebloError, never> {
  let isOff = false;
  for (;;) {
    const call = new Call(endpoint, path, fields);
    try {
      for (;;) {
        yield await call.readEvent<T>(signal);
        isOff = false;
      }
    } catch (error) {
      if (!hasReason(error, 'not_running')) throw error;
      if (!isOff) yield error;
      isOff = true;
    } finally {
      call.close();
    }
    await sleep(RECONNECT_PAUSE, undefined, { signal });
  }
}
