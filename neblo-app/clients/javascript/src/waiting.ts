/** Waits that a signal ends, while the work behind them goes on. */

export interface Abortable {
  /** Ends the wait. The call then throws the signal's reason. */
  signal?: AbortSignal | undefined;
}

/** Calls `abort` if the signal comes before `work` has ended. */
export async function runAbortable<T>(
  work: Promise<T>,
  signal: AbortSignal | undefined,
  abort: () => void,
): Promise<T> {
  if (signal?.aborted) abort();
  signal?.addEventListener('abort', abort);
  try {
    const result = await work;
    signal?.throwIfAborted();
    return result;
  } catch (error) {
    signal?.throwIfAborted();
    throw error;
  } finally {
    signal?.removeEventListener('abort', abort);
  }
}

/** The outcome of work that many may wait for. Unlike a promise, it keeps nothing of a wait that was aborted. */
export class Outcome<T> {
  isSettled = false;
  readonly #waiters = new Set<() => void>();

  constructor(readonly promise: Promise<T>) {
    const settle = () => {
      this.isSettled = true;
      this.#waiters.forEach(wake => wake());
    };
    promise.then(settle, settle);
  }

  get isAwaited(): boolean {
    return this.#waiters.size > 0;
  }

  async waitUntilSettled(signal?: AbortSignal): Promise<void> {
    if (this.isSettled) return;
    const { promise: waiting, resolve: wake } = Promise.withResolvers<void>();
    this.#waiters.add(wake);
    await runAbortable(waiting, signal, wake).finally(() => this.#waiters.delete(wake));
  }

  async wait(signal?: AbortSignal): Promise<T> {
    await this.waitUntilSettled(signal);
    return this.promise;
  }
}

/** A call that goes on when its wait is aborted. The next wait gets its result. */
export class PendingCall<T> {
  readonly #start: () => Promise<T>;
  #call: Outcome<T> | undefined;

  constructor(start: () => Promise<T>) {
    this.#start = start;
  }

  async wait(signal?: AbortSignal): Promise<T> {
    for (;;) {
      signal?.throwIfAborted();
      const call = (this.#call ??= new Outcome(this.#start()));
      await call.waitUntilSettled(signal);
      // Of several waits, the first takes the result.
      if (this.#call === call) {
        this.#call = undefined;
        return call.promise;
      }
    }
  }

  /** Takes the result away from all waits. */
  take(): Promise<T> | undefined {
    const call = this.#call;
    this.#call = undefined;
    return call?.promise;
  }
}
