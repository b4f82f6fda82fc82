/** Validates the options of `createLocksmith()` and converts them to settings. No other code reads the raw options. */

import {
  checkBoolean,
  checkDuration,
  checkInteger,
  checkObject,
  checkWaitMs,
  MAX_DURATION_MS,
  readOption,
  rejectUnknownOptions,
} from '../checks.js'
import { LockOptionError, REDACTED } from '../errors.js'
import { resolveStoreOptions, type StoreConfig } from '../store/factory.js'
import { DEFAULT_GRACE_MS } from '../store/loss-monitor.js'
import { relocateMisplacedOptions, toOptionsObject } from '../store/misplaced-options.js'
import type { StoreOptions } from '../store/store-options.js'
import type { StoreSet } from '../store/store-set.js'
import { type LockWarning, processWarnings, Warnings } from '../warnings.js'
import { ACQUIRE_DEFAULTS, checkMinReplicas, checkTtlMs, type ResolvedAcquireOptions } from './acquire.js'
import { DURATION_REPLACEMENTS } from './call-styles.js'
import { type RenewalWorkerSettings, resolveRenewInThread } from './renew-in-thread.js'
import { warnIfShortWait } from './unit-warning.js'

/** Options of `createLocksmith()`. Select the store with one of `url`, `nodes`, `sentinels`, `client` and `store`. */
export interface LocksmithOptions extends StoreOptions {
  /** The default lease duration in milliseconds: how long a lock stays held once its holder stops renewing it. @default 30_000 */
  ttlMs?: number | undefined
  /** How long lock requests wait by default, in milliseconds. `0` makes a single attempt. @default Infinity */
  waitMs?: number | undefined
  /**
   * How many replicas must acknowledge each acquisition and renewal by default. An unreplicated lock is lost if the primary fails. Waiting
   * for replicas blocks the connection, which may be your `client`, for up to one second or a sixth of the lease.
   * @default 0
   */
  minReplicas?: number | undefined
  /**
   * How many times in a row this process may hand a lock off to its own waiting requests, without contacting the store, while other
   * processes wait. `0` disables local handoff entirely, so that the requests of all processes are granted in arrival order.
   * @default 16
   */
  handOverLimit?: number | undefined
  /** How long this process may keep handing a lock off to its own requests while other processes wait, in milliseconds. @default 50 */
  handOverMs?: number | undefined
  /**
   * Whether to also renew leases from a worker thread, so that locks survive a blocked event loop. The thread opens its own connections,
   * so this option cannot be combined with `client` or `store`. The SQLite store does not need it.
   * @default false
   */
  renewInThread?: boolean | undefined
  /**
   * Whether to detect deadlocks between nested lock requests and reject one of them with `LOCK_DEADLOCK`. With `false`, callbacks need no
   * async context and run faster, but a request that waits for the lock of its own callback is not diagnosed either.
   * @default true
   */
  detectDeadlocks?: boolean | undefined
  /**
   * For how many milliseconds no lock is granted after the store may have lost locks, as in a restart or a failover. Use the same value in
   * all processes, and at least their usual `ttlMs`. `0` turns the grace period off, so that a lock can then have two holders.
   * @default 30_000
   */
  graceMs?: number | undefined
  /** A label for this application, which `query()` returns along with the host name and process ID. At most 256 characters. */
  name?: string | undefined
  /** Receives every warning of this locksmith, which then emits no process warnings. An error of the callback is ignored. */
  onWarning?: ((warning: LockWarning) => void) | undefined
}

const CORE_OPTIONS = [
  'ttlMs',
  'waitMs',
  'minReplicas',
  'name',
  'handOverLimit',
  'handOverMs',
  'detectDeadlocks',
  'graceMs',
  'renewInThread',
  'onWarning',
]
/** Larger values gain little: see the measurements in docs/internals/decisions.md. */
const DEFAULT_HANDOFF_COUNT = 16
const DEFAULT_HANDOFF_MS = 50
const MAX_HANDOFF_COUNT = 1_000_000
/** Leaves room for certificates in the query. */
const MAX_URL_LENGTH = 65_536

/** The options `handOverLimit` and `handOverMs`. */
export interface HandoffLimits {
  /** 0 disables handoff even without contention. Each claim then has its own slot in the store's queue. */
  readonly maxCount: number
  readonly maxDurationMs: number
}

/** The validated options of a locksmith. */
export interface LocksmithSettings {
  readonly defaults: ResolvedAcquireOptions
  readonly label: string | undefined
  readonly handoffLimits: HandoffLimits
  readonly storeConfig: StoreConfig
  readonly detectDeadlocks: boolean
  readonly graceMs: number
  readonly renewInThread: RenewalWorkerSettings
}

function resolveWarnings({ onWarning }: LocksmithOptions): Warnings {
  if (onWarning === undefined) return processWarnings
  if (typeof onWarning !== 'function') throw new LockOptionError('onWarning', onWarning, 'must be a function')
  return new Warnings(onWarning)
}

export function getLocksmithOptionNames(stores: StoreSet): ReadonlySet<string> {
  return new Set([...stores.options, ...CORE_OPTIONS])
}

/** Returns replacements for options of the v2 API, of other lock libraries and of database clients. */
function getReplacements({ providers }: StoreSet): Record<string, string> {
  return Object.assign(
    { ...DURATION_REPLACEMENTS, timeout: 'ttlMs, in milliseconds' },
    ...providers.map(({ replacements }) => replacements),
  )
}

export function resolveLocksmithOptions(stores: StoreSet, options: LocksmithOptions = {}): LocksmithSettings {
  return readOption('options', options, () => toSettings(stores, normalize(stores, options)))
}

/** Returns the options with a misplaced client or store moved to the correct option. */
function normalize(stores: StoreSet, options: LocksmithOptions): LocksmithOptions {
  if (typeof options === 'string') throw new LockOptionError('options', REDACTED, 'must be an object. For a URL, use { url: … }')
  if (typeof options === 'number')
    throw new LockOptionError('options', options, `must be an object. For a port, use { nodes: [${options}] }`)
  if (typeof options === 'function') throw new LockOptionError('options', options, 'must be an object. For a client, use { client: … }')
  if (Array.isArray(options)) {
    throw new LockOptionError('options', options, 'must be an object. Use { client: … } or { nodes: […] }')
  }
  checkObject('options', options)
  const names = { client: 'client', known: getLocksmithOptionNames(stores) } as const
  return relocateMisplacedOptions(toOptionsObject(options, names, stores.detectClient), names, stores.detectClient)
}

function toSettings(stores: StoreSet, options: LocksmithOptions): LocksmithSettings {
  rejectUnknownOptions(options, getLocksmithOptionNames(stores), stores.factoryName, getReplacements(stores))
  const { ttlMs, waitMs, minReplicas, name, handOverLimit, handOverMs, detectDeadlocks = true, graceMs = DEFAULT_GRACE_MS } = options
  if (name !== undefined && (typeof name !== 'string' || name.length > 256)) {
    throw new LockOptionError('name', name, 'must be a string of at most 256 characters')
  }
  if (typeof options.url === 'string' && options.url.length > MAX_URL_LENGTH) {
    throw new LockOptionError('url', REDACTED, `must have at most ${MAX_URL_LENGTH} characters`)
  }
  const warnings = resolveWarnings(options)
  const defaults = Object.freeze({
    ...ACQUIRE_DEFAULTS,
    warnings,
    ...(ttlMs !== undefined && { ttlMs: checkTtlMs(ttlMs, warnings) }),
    ...(waitMs !== undefined && { waitMs: checkWaitMs(waitMs) }),
    ...(minReplicas !== undefined && { minReplicas: checkMinReplicas(minReplicas) }),
  })
  warnIfShortWait('waitMs', defaults.waitMs, warnings)
  const handoffLimits = {
    maxCount: handOverLimit === undefined ? DEFAULT_HANDOFF_COUNT : checkInteger('handOverLimit', handOverLimit, 0, MAX_HANDOFF_COUNT),
    maxDurationMs: handOverMs === undefined ? DEFAULT_HANDOFF_MS : checkDuration('handOverMs', handOverMs, 1, Math.floor),
  }
  if (handoffLimits.maxCount === 0 && handOverMs !== undefined) {
    warnings.warnOnce('NO_EFFECT', 'The handOverMs option has no effect with handOverLimit: 0, which disables local handoff. Remove it')
  }
  const storeConfig = resolveStoreOptions(stores, options, warnings)
  const renewInThread = resolveRenewInThread(options.renewInThread, options, storeConfig, warnings)
  return {
    defaults,
    label: name,
    handoffLimits,
    storeConfig,
    renewInThread,
    detectDeadlocks: checkBoolean('detectDeadlocks', detectDeadlocks),
    graceMs: checkInteger('graceMs', graceMs, 0, MAX_DURATION_MS),
  }
}
