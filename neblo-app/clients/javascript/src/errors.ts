/** A call has failed. */
export class NebloError extends Error {
  override name = 'NebloError';
  /**
   * `not_running`, `node_too_old`, `invalid`, `forbidden`, `limit`, `not_found`, `too_few_people`, `ended`, `aborted`
   * or `network`. Later releases may add reasons.
   */
  readonly reason: string;
  /** Whether the same call can succeed later. */
  readonly isRetryable: boolean;
  /** The milliseconds to wait before the next try, if a limit has refused the call. */
  readonly retryAfter: number | undefined;

  /** @internal */
  constructor(
    reason: string,
    message: string,
    options: { cause?: unknown; isRetryable?: boolean; retryAfter?: number | undefined } = {},
  ) {
    super(message, options);
    this.reason = reason;
    this.isRetryable = options.isRetryable ?? reason === 'not_running';
    this.retryAfter = options.retryAfter;
  }
}

export function hasReason(error: unknown, ...reasons: string[]): error is NebloError {
  return error instanceof NebloError && reasons.includes(error.reason);
}

/** Reports a failure that no call can throw. */
export function warn(message: string, cause?: unknown): void {
  const text = cause instanceof Error ? `${message}: ${cause.message}` : message;
  process.emitWarning(Object.assign(new Error(text, { cause }), { name: 'NebloWarning' }));
}

/** For an error that reaches the program in another way. */
export function ignore(): void {}
