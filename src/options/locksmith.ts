/** Checks the options of a locksmith, and turns them into settings. No other code reads the options. */

import { checkBoolean, checkInteger, checkObject, MAX_DURATION_MS, readOption, rejectUnknownOptions } from '../checks.js'
import { LockOptionError, REDACTED } from '../errors.js'
import { detectClient, resolveStoreOptions, STORE_OPTIONS, type StoreConfig, type StoreOptions } from '../store/factory.js'
import { relocateMisplacedOptions, toOptionsObject } from '../store/misplaced-options.js'
import { warn } from '../warnings.js'
import { ACQUIRE_DEFAULTS, checkMinReplicas, checkTtlMs, checkWaitMs, type ResolvedAcquireOptions } from './acquire.js'
import { type RenewalWorkerSettings, resolveRenewInThread } from './renew-in-thread.js'
import { warnIfShortWait } from './unit-warning.js'

/** Options of `createLocksmith`. At most one of `url`, `nodes`, `sentinels`, `client` and `store` says where locks are kept. */
export interface LocksmithOptions extends StoreOptions {
  /** The default of {@link AcquireOptions.ttlMs}, in ms. Default 30,000. */
  ttlMs?: number | undefined
  /** The default of {@link AcquireOptions.waitMs}, in ms. Default Infinity. */
  waitMs?: number | undefined
  /**
   * The default of {@link AcquireOptions.minReplicas}: a grant that only the primary has is lost when that dies. Default 0. While the
   * server waits for its replicas, up to a second or a sixth of the lease, it answers nothing else on the connection, which may be your
   * `client`.
   */
  minReplicas?: number | undefined
  /**
   * How often this process may hand a lock off to its own claims, without asking the server, while claims of other processes wait. Default
   * 16. 0: never, even if nobody else waits, so that the claims of all processes go in the order of their arrival.
   */
  handOverLimit?: number | undefined
  /** For how long this process may hand a lock off to its own claims while claims of other processes wait, in ms. Default 50. */
  handOverMs?: number | undefined
  /**
   * Whether to renew leases from a worker thread too, so that a blocked event loop loses no lock. Default false. Not with `client` and
   * `store`, because the thread makes its own connections. Locks in a file don't need it.
   */
  renewInThread?: boolean | undefined
  /**
   * Whether to find claims that wait for each other in a circle. Default true. Without it, functions under a lock need no async context and
   * run faster, but a claim inside one that waits for the same lock gets no hint.
   */
  detectDeadlocks?: boolean | undefined
  /** A label for this program, which `query` shows with its host and process id. At most 256 characters. Default: none. */
  name?: string | undefined
}

export const LOCKSMITH_OPTION_NAMES = new Set<string>([
  ...STORE_OPTIONS,
  ...['ttlMs', 'waitMs', 'minReplicas', 'name', 'handOverLimit', 'handOverMs', 'detectDeadlocks', 'renewInThread'],
])
const NAMES = { client: 'client', known: LOCKSMITH_OPTION_NAMES } as const
const OF_CLIENT = ['host', 'port', 'username', 'password', 'auth_pass', 'db', 'database', 'tls', 'ssl', 'socket']
/** What to write instead of options of the v2 API and of Redis clients. */
const ELSEWHERE = {
  redisClient: 'client',
  timeout: 'ttlMs, in milliseconds',
  retries: 'waitMs, the total time to wait',
  retryTimeout: 'waitMs, the total time to wait',
  ...Object.fromEntries(OF_CLIENT.map((option) => [option, `redis: { ${option} }`])),
}
/** Larger values gain little: see the measurements in docs/internals/decisions.md. */
const HAND_OVER_LIMIT = 16
const HAND_OVER_MS = 50
const MOST_HAND_OVERS = 1_000_000

/** Options that say where locks are kept. */
const PLACES = ['url', 'nodes', 'sentinels', 'client', 'store', 'redis'] as const

/** The options `handOverLimit` and `handOverMs`. */
export interface HandoffLimits {
  /** 0: never, even if nobody else waits. Each claim then has its own place in the server's queue. */
  readonly maxCount: number
  readonly maxDurationMs: number
}

/** The checked options of a locksmith. */
export interface LocksmithSettings {
  readonly defaults: ResolvedAcquireOptions
  readonly label: string | undefined
  readonly handoffLimits: HandoffLimits
  readonly storeConfig: StoreConfig
  readonly detectDeadlocks: boolean
  readonly renewInThread: RenewalWorkerSettings
}

export function resolveLocksmithOptions(options: LocksmithOptions = {}): LocksmithSettings {
  return readOption('options', options, () => resolveGiven(placed(options)))
}

/** The options, with a client or store that was passed in the wrong place moved to the right one. */
function placed(given: LocksmithOptions): LocksmithOptions {
  if (typeof given === 'string') throw new LockOptionError('options', REDACTED, 'must be an object: for an address, write { url: … }')
  if (typeof given === 'number') throw new LockOptionError('options', given, `must be an object: for a port, write { nodes: [${given}] }`)
  if (typeof given === 'function') throw new LockOptionError('options', given, 'must be an object: for a client, write { client: … }')
  if (Array.isArray(given)) {
    throw new LockOptionError('options', given, 'must be an object: for a client, write { client: … }, and for addresses { nodes: […] }')
  }
  checkObject('options', given)
  return relocateMisplacedOptions(toOptionsObject(given, NAMES, detectClient), NAMES, detectClient)
}

function resolveGiven(options: LocksmithOptions): LocksmithSettings {
  rejectUnknownOptions(options, LOCKSMITH_OPTION_NAMES, 'createLocksmith()', ELSEWHERE)
  const { ttlMs, waitMs, minReplicas, name, handOverLimit, handOverMs, detectDeadlocks = true } = options
  if (name !== undefined && (typeof name !== 'string' || name.length > 256)) {
    throw new LockOptionError('name', name, 'must be a string of at most 256 characters')
  }
  const defaults = Object.freeze({
    ...ACQUIRE_DEFAULTS,
    ...(ttlMs !== undefined && { ttlMs: checkTtlMs(ttlMs) }),
    ...(waitMs !== undefined && { waitMs: checkWaitMs(waitMs) }),
    ...(minReplicas !== undefined && { minReplicas: checkMinReplicas(minReplicas) }),
  })
  warnIfShortWait('waitMs', defaults.waitMs)
  const handOver = {
    maxCount: handOverLimit === undefined ? HAND_OVER_LIMIT : checkInteger('handOverLimit', handOverLimit, 0, MOST_HAND_OVERS),
    maxDurationMs: handOverMs === undefined ? HAND_OVER_MS : checkInteger('handOverMs', handOverMs, 1, MAX_DURATION_MS),
  }
  const place = resolveStoreOptions(options)
  const renewInThread = resolveRenewInThread(options.renewInThread, options, place)
  warnOfUnusedAddress(options)
  return {
    defaults,
    label: name,
    handoffLimits: handOver,
    storeConfig: place,
    renewInThread,
    detectDeadlocks: checkBoolean('detectDeadlocks', detectDeadlocks),
  }
}

/**
 * Variables in which the command line finds the server. Programs ignore them, because released versions did: in a deploy, old and new would
 * use different servers.
 */
const ADDRESSES = ['HALOCKSMITH_URL', 'REDIS_URL'] as const
const DEFAULT_ADDRESS = /^((redis|valkey):\/\/)?(localhost|127\.0\.0\.1)(:6379)?(\/0?)?$/
let warned = false

/** Warns programs that expect the variable to be used, or have misspelt it, as in `{ url: process.env.REDISURL }`. */
function warnOfUnusedAddress(options: LocksmithOptions): void {
  if (warned || PLACES.some((option) => options[option] !== undefined)) return
  const variable = ADDRESSES.find((name) => process.env[name])
  if (variable === undefined || DEFAULT_ADDRESS.test(process.env[variable] as string)) return
  warned = true
  const remedy = `To use it, write createLocksmith({ url: process.env.${variable} }); if not, url: 'localhost:6379'`
  warn('NO_EFFECT', `${variable} is set, but no address was given: locks are kept on 127.0.0.1:6379. ${remedy}`)
}
