/**
 * The Web Locks interface of browsers (https://w3c.github.io/web-locks/), between processes, with its rules for order, abort and steal. The
 * interface does not know that a lock can be lost. So a request rejects then as if its lock was stolen.
 */

import { isLockError } from '../../errors.js'
import type { SingleHeldLock } from '../../locks/held-lock.js'
import type { LockMode } from '../../locks/lock-definition.js'
import type { LockInfo } from '../../locks/lock-info.js'
import { EXCLUSIVE } from '../../locks/mutex.js'
import { READER } from '../../locks/read-write-lock.js'
import { checkName, toStoredName } from '../../options/names.js'
import { getAbortReason } from '../../util/async/abort.js'
import { withTimeout } from '../../util/async/timeout.js'
import { systemClock } from '../../util/time/clock.js'
import type { LockManager } from '../lock-manager.js'
import { runSection } from '../section/run-section.js'

/** How a lock of the Web Locks interface is held. */
export type WebLockMode = 'exclusive' | 'shared'

/** What a request of the Web Locks interface may say. */
export interface WebLockOptions {
  /** Default `exclusive`. */
  mode?: WebLockMode | undefined
  /** Calls the callback with null if the lock is not free at this moment. Default false. */
  ifAvailable?: boolean | undefined
  /** Takes the lock from its holder, whose request rejects with an AbortError. Default false. */
  steal?: boolean | undefined
  /** Ends the wait. Default: none. */
  signal?: AbortSignal | undefined
}

/** The lock that a callback gets. Browsers have only `name` and `mode`. */
export interface WebLock {
  /** The name that was requested. */
  readonly name: string
  /** How it is held. */
  readonly mode: WebLockMode
  /** Aborts when the lock is lost or stolen. */
  readonly signal: AbortSignal
  /** See {@link HeldLock.fencingToken}. */
  readonly fencingToken: number
}

/** A lock that is held or requested, as `query` shows it. */
export interface WebLockInfo {
  /** Its name. */
  name: string
  /** How it is held, or is to be. */
  mode: WebLockMode
  /** The same for all requests of one locksmith. */
  clientId: string
}

/** The callback of a request: null only with `ifAvailable`. */
export type WebLockCallback<T> = (lock: WebLock | null) => T | PromiseLike<T>

/**
 * The property `locks` of a locksmith: see https://w3c.github.io/web-locks/. It can be used wherever `LockManager`, the type of
 * `navigator.locks`, is expected.
 */
export interface WebLockManager {
  /**
   * Waits for the lock, holds it while the callback runs, and resolves to the callback's result.
   *
   * @throws DOMException `AbortError`: the lock was stolen or lost; `NotSupportedError`: the options or the name are not possible
   * @throws TypeError an argument is of the wrong type
   * @throws what the callback throws, the signal's reason, and the errors of {@link Locksmith.acquire}
   */
  request<T>(this: void, name: string, callback: WebLockCallback<T>): Promise<Awaited<T>>
  /** The same with options. */
  request<T>(this: void, name: string, options: WebLockOptions, callback: WebLockCallback<T>): Promise<Awaited<T>>
  /** Lists who holds locks and who waits, at this moment. */
  query(this: void): Promise<{ held: WebLockInfo[]; pending: WebLockInfo[] }>
}

const SHAPES: Record<WebLockMode, LockMode> = {
  exclusive: Object.freeze({ ...EXCLUSIVE, strictOrder: true }),
  shared: Object.freeze({ ...READER, strictOrder: true }),
}
const STEAL: LockMode = Object.freeze({ ...EXCLUSIVE, strictOrder: true, steal: true })

/** How long a query waits for the requests that were made before it, if the server does not answer them. */
const PLACING_MS = 2_000

/** The arguments of a request, converted to the types of the interface. */
interface Request {
  readonly name: string
  readonly mode: WebLockMode
  readonly ifAvailable: boolean
  readonly steal: boolean
  readonly signal: AbortSignal | undefined
  readonly callback: WebLockCallback<unknown>
}

/** @param query lists all holders and waiters under the locksmith's prefix */
export function createWebLockManager(claims: LockManager, query: () => Promise<{ held: LockInfo[]; pending: LockInfo[] }>): WebLockManager {
  /** Requests that neither hold the lock yet nor are known to wait for it. */
  const unplaced = new Set<Promise<void>>()
  return Object.freeze({
    request: async (...args: unknown[]) => {
      // Before the first await, because the caller may change its options, and requests are granted in the order of the calls.
      const request = readRequest(args)
      refuse(request)
      const placed = placeIn(unplaced)
      const lock = await claim(claims, request, placed).finally(placed)
      return (lock === null ? request.callback(null) : hold(lock, request)) as never
    },
    query: async () => {
      if (unplaced.size > 0)
        await withTimeout(PLACING_MS, systemClock, Promise.all(unplaced), () => new Error('late')).catch(() => undefined)
      const { held, pending } = await query()
      return { held: held.map(infoOf), pending: pending.map(infoOf) }
    },
  })
}

/** Shows a long name in full. The store has a short one in its place, and the full one in the metadata. */
function infoOf({ name, mode, clientId, metadata }: LockInfo): WebLockInfo {
  const whole = metadata?.name
  return { name: whole !== undefined && toStoredName(whole) === name ? whole : name, mode, clientId }
}

/** Adds a promise to a set. The returned function resolves and removes it. */
function placeIn(unplaced: Set<Promise<void>>): () => void {
  let resolve = () => {}
  const promise = new Promise<void>((settle) => {
    resolve = settle
  })
  unplaced.add(promise)
  return () => {
    unplaced.delete(promise)
    resolve()
  }
}

/** Reads the arguments in the order, and with the conversions, of Web IDL. @throws TypeError one is wrong */
function readRequest(args: readonly unknown[]): Request {
  if (args.length < 2) {
    throw new TypeError(`request needs a name and a callback, and got ${args.length} argument${args.length === 1 ? '' : 's'}`)
  }
  // String() would accept symbols.
  const name = `${args[0]}`
  const options = readOptions(args.length === 2 ? undefined : args[1])
  const callback = args.length === 2 ? args[1] : args[2]
  if (typeof callback !== 'function') throw new TypeError('the callback of a lock request must be a function')
  return { name, ...options, callback: callback as WebLockCallback<unknown> }
}

function readOptions(given: unknown): Omit<Request, 'name' | 'callback'> {
  if (given !== undefined && given !== null && typeof given !== 'object' && typeof given !== 'function') {
    throw new TypeError('the options of a lock request must be an object')
  }
  const options = (given ?? {}) as WebLockOptions
  return {
    ifAvailable: Boolean(options.ifAvailable),
    mode: readMode(options.mode),
    signal: readSignal(options.signal),
    steal: Boolean(options.steal),
  }
}

function readMode(given: unknown): WebLockMode {
  if (given === undefined) return 'exclusive'
  const mode = `${given}`
  if (mode !== 'exclusive' && mode !== 'shared') {
    throw new TypeError(`${JSON.stringify(mode)} is not a mode of a lock: it is "exclusive" or "shared"`)
  }
  return mode
}

function readSignal(given: unknown): AbortSignal | undefined {
  if (given === undefined) return undefined
  const signal = given as AbortSignal | null
  // Not checked by its class, because test environments have other classes.
  const isSignal = typeof signal === 'object' && typeof signal?.addEventListener === 'function' && typeof signal.aborted === 'boolean'
  if (!isSignal) throw new TypeError('the signal of a lock request must be an AbortSignal')
  return signal
}

function refuse({ name, mode, ifAvailable, steal, signal }: Request): void {
  const problem =
    (name.startsWith('-') && "names that begin with '-' are reserved") ||
    (steal && ifAvailable && "'steal' and 'ifAvailable' can't be used together") ||
    (steal && mode !== 'exclusive' && "'steal' is for the mode 'exclusive' only") ||
    (signal !== undefined && (steal || ifAvailable) && "'signal' can't be used with 'steal' or 'ifAvailable'")
  if (problem) throw new DOMException(problem, 'NotSupportedError')
  if (signal?.aborted) throw getAbortReason(signal)
}

/** @param onWaiting called when the request has to wait */
async function claim(claims: LockManager, request: Request, onWaiting: () => void): Promise<SingleHeldLock | null> {
  const { name, mode, ifAvailable, steal, signal } = request
  const stored = toStoredName(name)
  const isLong = stored !== name
  // The digest of a long name can't tell halves of characters apart: refuse such names.
  if (isLong) checkName(name, 'name', true)
  const options = { ...claims.sectionDefaults, signal, onWaiting, ...(isLong && { metadata: { name } }) }
  const claimed = claims.acquireWithMode(stored, steal ? STEAL : SHAPES[mode], options, ifAvailable || steal)
  const lock = (await (isLong ? claimed.catch((error) => throwAbout(name, error)) : claimed)) as SingleHeldLock | null
  // A store that somebody else wrote may not support `steal`.
  if (lock === null && steal) throw new DOMException("this store can't take a lock from its holder", 'NotSupportedError')
  if (lock === null || !signal?.aborted) return lock
  // The signal has aborted after the grant, but before the callback could run.
  lock.releaseUnused().catch(() => undefined)
  throw getAbortReason(signal)
}

/** Puts the full name into an error, in place of the short one in the store. */
function throwAbout(name: string, error: unknown): never {
  if (isLockError(error) && error.key !== undefined) Object.assign(error, { key: name })
  throw error
}

/** Runs the callback under the lock. Rejects as soon as the lock is gone, even if the callback still runs. */
function hold(lock: SingleHeldLock, { name, mode, callback }: Request): Promise<unknown> {
  const { signal, fencingToken } = lock
  return new Promise((resolve, reject) => {
    const tellLoss = () => {
      // The signal also aborts when the locksmith is being closed, and then the lock is still held.
      if (lock.state === 'lost') reject(lossOf(lock))
    }
    const release = async () => {
      tellLoss()
      signal.removeEventListener('abort', tellLoss)
      const outcome = await lock.release()
      // The lock may have been stolen just before the callback ended. If the server did not answer, nobody knows, and the result counts.
      if (!lock.isReleaseUnconfirmed) tellLoss()
      return outcome
    }
    signal.addEventListener('abort', tellLoss)
    // The lock may have been stolen before the callback could run. The callback runs all the same.
    tellLoss()
    runSection(lock, () => callback(Object.freeze({ name, mode, signal, fencingToken })), release).then(resolve, reject)
  })
}

function lossOf({ name, signal }: SingleHeldLock): DOMException {
  const error = new DOMException(`the lock ${JSON.stringify(name)} was stolen or lost`, 'AbortError')
  Object.defineProperty(error, 'cause', { value: signal.reason, configurable: true, writable: true })
  return error
}
