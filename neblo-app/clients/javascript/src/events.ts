import { type Abortable, PendingCall } from './waiting.js';

/** Events for `for await`. They wait while the node is off. Leaving the loop ends them, and so does `return`. */
export class Events<T> implements AsyncIterableIterator<T> {
  readonly #ending = new AbortController();
  readonly #source: AsyncGenerator<T, void>;
  readonly #next = new PendingCall(() => this.#source.next());

  /** @internal */
  constructor(generate: (signal: AbortSignal) => AsyncGenerator<T, void>) {
    this.#source = generate(this.#ending.signal);
  }

  /** Waits for the next event. Aborting the call loses none. */
  async next({ signal }: Abortable = {}): Promise<IteratorResult<T, void>> {
    try {
      return await this.#next.wait(signal);
    } catch (error) {
      if (this.#ending.signal.aborted) return { done: true, value: undefined };
      throw error;
    }
  }

  return(): Promise<IteratorResult<T, void>> {
    this.#ending.abort();
    return this.#source.return(undefined);
  }

  [Symbol.asyncIterator](): this {
    return this;
  }
}
