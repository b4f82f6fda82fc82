/**
 * The Web Locks API (https://w3c.github.io/web-locks/) across processes, including its rules for ordering, aborting and stealing. The API
 * has no concept of a lost lock, so a request whose lock is lost rejects as if it had been stolen.
 */

import { isSignal } from '../../checks.js'
import { formatValue, isLockError } from '../../errors.js'
import type { SingleHeldLock } from '../../locks/held-lock.js'
import type { LockMode } from '../../locks/lock-definition.js'
import type { LockInfo } from '../../locks/lock-info.js'
import { EXCLUSIVE } from '../../locks/mutex.js'
import { READER } from '../../locks/read-write-lock.js'
import { ACQUIRE_DEFAULTS } from '../../options/acquire.js'
import { checkName, toStoredName } from '../../options/names.js'
import { getAbortReason } from '../../util/async/abort.js'
import { addPending } from '../../util/async/pending-set.js'
import { waitAtMost } from '../../util/async/timeout.js'
import { systemClock } from '../../util/time/clock.js'
import type { Warnings } from '../../warnings.js'
import type { LockManager } from '../lock-manager.js'
import { runSection } from '../section/run-section.js'

/** The mode of a Web Lock: one `exclusive` holder, or any number of `shared` holders. */
export type WebLockMode = 'exclusive' | 'shared'

/** Options of `locks.request()`. */
export interface WebLockOptions {
  /** Whether to hold the lock alone or together with other `shared` holders. @default 'exclusive' */
  mode?: WebLockMode | undefined
  /** Calls the callback with `null` instead of waiting if the lock is not available. @default false */
  ifAvailable?: boolean | undefined
  /** Takes the lock from its holders, whose requests reject with an `AbortError`. @default false */
  steal?: boolean | undefined
  /** Cancels the wait: the request rejects with the signal's reason. */
  signal?: AbortSignal | undefined
}

/** The lock that is passed to the callback of `locks.request()`. Browsers provide only `name` and `mode`. */
export interface WebLock {
  /** The requested name. */
  readonly name: string
  /** The mode in which the lock is held. */
  readonly mode: WebLockMode
  /** Aborts when the lock is lost or stolen. */
  readonly signal: AbortSignal
  /** Increases with every acquisition, so that a storage system can reject stale writes. See {@link HeldLock.fencingToken}. */
  readonly fencingToken: number
}

/** A held or requested lock, as returned by `locks.query()`. */
export interface WebLockInfo {
  /** The lock's name. */
  name: string
  /** The mode in which the lock is held or requested. */
  mode: WebLockMode
  /** Identifies the locksmith that made the request. */
  clientId: string
}

/** The callback of `locks.request()`. It receives `null` only with `ifAvailable`. */
export type WebLockCallback<T> = (lock: WebLock | null) => T | PromiseLike<T>

/** The type of `locksmith.locks`. It is assignable to the `LockManager` of the Web Locks API, the type of `navigator.locks`. */
export interface WebLockManager {
  /**
   * Acquires the lock, runs the callback, then releases the lock. Resolves to the callback's result.
   *
   * @throws DOMException `AbortError` if the lock is stolen or lost, `NotSupportedError` for a reserved name or conflicting options
   * @throws TypeError if an argument has the wrong type
   * @throws the callback's error, the signal's abort reason, or any error of {@link Locksmith.acquire}
   */
  request<T>(this: void, name: string, callback: WebLockCallback<T>): Promise<Awaited<T>>
  /** Acquires the lock with `options`, runs the callback, then releases the lock. Resolves to the callback's result. */
  request<T>(this: void, name: string, options: WebLockOptions, callback: WebLockCallback<T>): Promise<Awaited<T>>
  /** Returns a snapshot of the held and pending locks in all processes. */
  query(this: void): Promise<{ held: WebLockInfo[]; pending: WebLockInfo[] }>
}

const MODES: Record<WebLockMode, LockMode> = {
  exclusive: Object.freeze({ ...EXCLUSIVE, strictOrder: true }),
  shared: Object.freeze({ ...READER, strictOrder: true }),
}
const STEAL: LockMode = Object.freeze({ ...EXCLUSIVE, strictOrder: true, steal: true })

/** Options of `using()` that the Web Locks API does not have. It must ignore unknown options, so they cause only a warning. */
const IGNORED_OPTIONS = Object.keys(ACQUIRE_DEFAULTS).filter((name) => name !== 'signal')

/** How long `query()` waits for the store to acknowledge earlier requests. */
const ENQUEUE_TIMEOUT_MS = 2_000

/** The arguments of `request()` after Web IDL conversion. */
interface Request {
  readonly name: string
  readonly mode: WebLockMode
  readonly ifAvailable: boolean
  readonly steal: boolean
  readonly signal: AbortSignal | undefined
  readonly callback: WebLockCallback<unknown>
}

/** @param query lists all holders and waiters under the locksmith's prefix @internal */
export function createWebLockManager(
  manager: LockManager,
  query: () => Promise<{ held: LockInfo[]; pending: LockInfo[] }>,
): WebLockManager {
  /** Requests that are neither granted nor known to be queued yet. */
  const unacknowledged = new Set<Promise<void>>()
  return Object.freeze({
    request: async (...args: unknown[]) => {
      // Must precede the first await: the caller may modify its options, and requests are granted in call order.
      const request = readRequest(args, manager.warnings)
      validateRequest(request)
      const acknowledge = addPending(unacknowledged)
      try {
        return (await runRequest(manager, request, acknowledge)) as never
      } finally {
        acknowledge()
      }
    },
    query: async () => {
      if (unacknowledged.size > 0) await waitAtMost(ENQUEUE_TIMEOUT_MS, systemClock, Promise.all(unacknowledged))
      const { held, pending } = await query()
      return { held: held.map(toWebLockInfo), pending: pending.map(toWebLockInfo) }
    },
  })
}

/** Restores a long name, which the store keeps in the metadata under a shortened name. */
function toWebLockInfo({ name, mode, clientId, metadata }: LockInfo): WebLockInfo {
  const fullName = metadata?.name
  return { name: fullName !== undefined && toStoredName(fullName) === name ? fullName : name, mode, clientId }
}

/** Converts the arguments in the order and manner that Web IDL specifies. @throws TypeError if one is invalid */
function readRequest(args: readonly unknown[], warnings: Warnings): Request {
  if (args.length < 2) {
    throw new TypeError(
      `locks.request() requires a name and a callback, but received ${args.length} argument${args.length === 1 ? '' : 's'}`,
    )
  }
  // Web IDL rejects a symbol as a string. So does a template, whereas String() would accept it.
  const name = `${args[0]}`
  const options = readOptions(args.length === 2 ? undefined : args[1], warnings)
  const callback = args.length === 2 ? args[1] : args[2]
  if (typeof callback !== 'function') throw new TypeError('The callback of a lock request must be a function')
  return { name, ...options, callback: callback as WebLockCallback<unknown> }
}

function readOptions(value: unknown, warnings: Warnings): Omit<Request, 'name' | 'callback'> {
  if (value !== undefined && value !== null && typeof value !== 'object' && typeof value !== 'function') {
    throw new TypeError('The options of a lock request must be an object')
  }
  const options = (value ?? {}) as WebLockOptions
  for (const name of IGNORED_OPTIONS) {
    if (name in options) {
      warnings.warnOnce('NO_EFFECT', `The ${name} option has no effect in locks.request(). Call using(), which has this option`)
    }
  }
  return {
    ifAvailable: Boolean(options.ifAvailable),
    mode: readMode(options.mode),
    signal: readSignal(options.signal),
    steal: Boolean(options.steal),
  }
}

function readMode(value: unknown): WebLockMode {
  if (value === undefined) return 'exclusive'
  const mode = `${value}`
  if (mode !== 'exclusive' && mode !== 'shared') {
    throw new TypeError(`Invalid lock mode ${formatValue(mode)}. Use "exclusive" or "shared"`)
  }
  return mode
}

function readSignal(value: unknown): AbortSignal | undefined {
  if (value === undefined) return undefined
  if (!isSignal(value)) throw new TypeError('The signal of a lock request must be an AbortSignal')
  return value
}

function validateRequest(request: Request): void {
  const reason = getUnsupportedReason(request)
  if (reason !== undefined) throw new DOMException(reason, 'NotSupportedError')
  if (request.signal?.aborted) throw getAbortReason(request.signal)
}

function getUnsupportedReason({ name, mode, ifAvailable, steal, signal }: Request): string | undefined {
  if (name.startsWith('-')) return "Lock names that start with '-' are reserved"
  if (steal && ifAvailable) return "The 'steal' and 'ifAvailable' options cannot be combined"
  if (steal && mode !== 'exclusive') return "The 'steal' option requires the mode 'exclusive'"
  if (signal !== undefined && (steal || ifAvailable)) return "The 'signal' option cannot be combined with 'steal' or 'ifAvailable'"
  return undefined
}

function runRequest(manager: LockManager, request: Request, acknowledge: () => void): Promise<unknown> {
  const { name, mode, ifAvailable, steal, signal } = request
  const stored = toStoredName(checkName(name, 'name', true))
  const isLong = stored !== name
  let lock: SingleHeldLock | null = null
  const aroundAttempt = async (attempt: () => Promise<SingleHeldLock | null>) => {
    // A steal that has been stolen in turn must not take the lock back. As the specification requires, its callback still runs.
    if (steal && lock?.state === 'lost') return null
    lock = await (isLong ? attempt().catch((error) => rethrowWithName(name, error)) : attempt())
    acknowledge()
    // A custom store may not support `steal`.
    if (lock === null && steal) throw new DOMException("This store does not support the 'steal' option", 'NotSupportedError')
    if (lock === null || !signal?.aborted) return lock
    // The signal aborted after the grant, but before the callback could run.
    lock.releaseUnused().catch(() => undefined)
    throw getAbortReason(signal)
  }
  const metadata = isLong ? { name } : undefined
  const options = { ...manager.sectionDefaults, signal, metadata, onWaiting: acknowledge, reentrant: false } as const
  const start = () => (lock === null ? request.callback(null) : runCallback(lock, request))
  const onSkip = ifAvailable || steal ? () => null : undefined
  return manager.hold(stored, steal ? STEAL : MODES[mode], options, start, { onSkip, aroundAttempt })
}

/** Rethrows an error with the full name in `key` instead of the stored name. */
function rethrowWithName(name: string, error: unknown): never {
  if (isLockError(error) && error.key !== undefined) Object.assign(error, { key: name })
  throw error
}

/** Runs the callback under the lock. Rejects as soon as the lock is lost, even if the callback is still running. */
function runCallback(lock: SingleHeldLock, { name, mode, callback }: Request): Promise<unknown> {
  const { signal, fencingToken } = lock
  return new Promise((resolve, reject) => {
    const rejectIfLost = () => {
      // The signal also aborts during shutdown, while the lock is still held.
      if (lock.state === 'lost') reject(createLostError(lock))
    }
    const release = async () => {
      rejectIfLost()
      signal.removeEventListener('abort', rejectIfLost)
      const result = await lock.release()
      // The lock may have been stolen just before the callback finished. If the store did not respond, the callback's result stands.
      if (!lock.isReleaseUnconfirmed) rejectIfLost()
      return result
    }
    signal.addEventListener('abort', rejectIfLost)
    // The lock may have been stolen already. The callback still runs.
    rejectIfLost()
    runSection(lock, () => callback(Object.freeze({ name, mode, signal, fencingToken })), release).then(resolve, reject)
  })
}

function createLostError({ name, signal }: SingleHeldLock): DOMException {
  const error = new DOMException(`Lock ${JSON.stringify(name)} was stolen or lost`, 'AbortError')
  Object.defineProperty(error, 'cause', { value: signal.reason, configurable: true, writable: true })
  return error
}
