/** The public types of `halocksmith/lockfile`. Options that proper-lockfile has keep its names, although they lack a unit. */

/** Describes the process that holds a lock. It is empty if that is unknown, as for a process that uses proper-lockfile. */
export interface Holder {
  /** The process ID. */
  readonly pid?: number
  /** The name of the holder's machine. */
  readonly hostname?: string
  /** When the lock was acquired, in milliseconds since the Unix epoch. */
  readonly acquiredAt?: number
  /** The `metadata` option, or the last argument of `setMetadata()`. */
  readonly metadata?: unknown
}

/** Options of `unlock()`. */
export interface UnlockOptions {
  /** Whether to resolve symbolic links. The file must then exist. @default true */
  realpath?: boolean | undefined
  /** The path of the lock directory. By default, it is the path of the file with `.lock` appended. */
  lockfilePath?: string | undefined
  /** Replaces callback and `Sync` functions of `node:fs`. By default, and for missing functions, `node:fs` is used. */
  fs?: object | undefined
}

/** Options of `check()` and `getHolder()`. */
export interface CheckOptions extends UnlockOptions {
  /** After how many milliseconds without a renewal a lock is abandoned, unless its holder is known to be alive. At least 2,000. @default 10_000 */
  stale?: number | undefined
}

/** Exponential backoff, with the options of the `retry` package. */
export interface RetryOptions {
  /** The maximum number of retries. @default 10 */
  retries?: number | undefined
  /** The ratio of each delay to the previous one. @default 2 */
  factor?: number | undefined
  /** The first delay in milliseconds. @default 1_000 */
  minTimeout?: number | undefined
  /** The maximum delay in milliseconds. @default Infinity */
  maxTimeout?: number | undefined
  /** Whether to multiply each delay by a random number between 1 and 2. @default false */
  randomize?: boolean | undefined
  /** Whether to start again after the last retry. @default false */
  forever?: boolean | undefined
  /** After how many milliseconds a failed attempt is no longer retried. @default Infinity */
  maxRetryTime?: number | undefined
  /** Whether the process may exit during a delay. @default false */
  unref?: boolean | undefined
}

/** Options of `lock()`. */
export interface LockOptions extends CheckOptions {
  /** The renewal interval in milliseconds, from 1,000 to half of `stale`, which is the default. */
  update?: number | undefined
  /** How to retry after any error: a count, backoff options, or a list of delays in milliseconds. Not for `lockSync()`. @default 0 */
  retries?: number | RetryOptions | readonly number[] | undefined
  /** Called with an `ECOMPROMISED` error when the lock is lost. By default, the release fails with it, or a renewal throws it uncaught. */
  onCompromised?: ((error: Error) => unknown) | undefined
  /** How long to wait for a held lock, in milliseconds, or `Infinity`. By default, `retries` applies instead. */
  waitMs?: number | undefined
  /** Cancels the acquisition, which then fails with the signal's reason. By default, there is none. */
  signal?: AbortSignal | undefined
  /** A JSON value that `getHolder()` returns to other processes, including those of other users. By default, there is none. */
  metadata?: unknown
}

/** Releases a lock. Disposing of it does the same, but never fails with `ERELEASED`. */
export interface Release extends AsyncDisposable {
  /**
   * @throws `ERELEASED` if the lock was already released or lost
   * @throws `ECOMPROMISED` if the release finds that the lock was lost, and there is no `onCompromised`
   */
  (): Promise<void>
  /** Replaces the metadata. @throws `ERELEASED` if the lock was already released or lost */
  setMetadata(metadata: unknown): Promise<void>
  /** Aborts with the `ECOMPROMISED` error when the lock is lost. */
  readonly signal: AbortSignal
}

/** The synchronous form of {@link Release}. */
export interface ReleaseSync extends Disposable {
  /**
   * @throws `ERELEASED` if the lock was already released or lost
   * @throws `ECOMPROMISED` if the release finds that the lock was lost, and there is no `onCompromised`
   */
  (): void
  /** Replaces the metadata. @throws `ERELEASED` if the lock was already released or lost */
  setMetadata(metadata: unknown): void
  /** Aborts with the `ECOMPROMISED` error when the lock is lost. */
  readonly signal: AbortSignal
}
