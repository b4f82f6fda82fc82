import { GraceGate } from '../../../src/lease/grace-gate.js'
import { Releaser } from '../../../src/lease/releaser.js'
import type { SessionContext } from '../../../src/lease/session-context.js'
import { SilenceMonitor } from '../../../src/lease/silence-monitor.js'
import { LockManager } from '../../../src/locksmith/lock-manager.js'
import { ACQUIRE_DEFAULTS } from '../../../src/options/acquire.js'
import type { HandoffLimits } from '../../../src/options/locksmith.js'
import type { ClaimReply, LockStore } from '../../../src/store/store.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import type { Clock } from '../../../src/util/time/clock.js'
import { processWarnings } from '../../../src/warnings.js'
import { FakeStore } from './fake-store.js'

/** The default lease of a claim. */
export const TTL_MS = 30_000

export const HANDOFF_LIMITS: HandoffLimits = { maxCount: 16, maxDurationMs: 50 }

type Granted = Extract<ClaimReply, { status: 'granted' }>

/** A `LockManager` on a `FakeStore` and a `FakeClock`. */
export interface LockManagerFixture {
  clock: FakeClock
  store: FakeStore
  lockManager: LockManager
  /** Returns a grant that is valid for a full lease from now. */
  grantedReply: () => Granted
  /** Makes the store reply to all requests like an uncontended server. */
  autoReply: () => void
}

/** @param overrides may contain the clock and store of another fixture, which both fixtures then share */
export function createLockManagerFixture(
  overrides: Partial<LockManagerFixture> & { pid?: number; limits?: HandoffLimits } = {},
): LockManagerFixture {
  const { clock = new FakeClock(), store = new FakeStore(), pid = 1, limits = HANDOFF_LIMITS } = overrides
  const identity = { label: undefined, host: 'h', pid }
  const lockManager = new LockManager({
    store,
    clock,
    defaults: { ...ACQUIRE_DEFAULTS, warnings: processWarnings },
    identity,
    handoffLimits: limits,
    detectDeadlocks: true,
  })
  const granted = () => ({ status: 'granted' as const, fencingToken: 7, validUntilMs: clock.now() + TTL_MS })
  const serve = () => {
    store.autoReply('acquire', granted)
    store.autoReply('release', () => ({ status: 'released' }))
    store.autoReply('renew', (_name, _id, ttlMs) => ({ status: 'held', validUntilMs: clock.now() + ttlMs }))
  }
  return { clock, store, lockManager, grantedReply: granted, autoReply: serve }
}

export function createContext(store: LockStore, clock: Clock): SessionContext {
  const silenceMonitor = new SilenceMonitor(store, clock)
  return {
    store,
    clock,
    session: 'session',
    silenceMonitor,
    releaser: new Releaser(store, clock, silenceMonitor, processWarnings),
    graceGate: new GraceGate(store, clock, processWarnings, 0, { holdsLocks: () => false, verifyLocks: async () => true, onOpened() {} }),
    isRaisedByOwner: async () => false,
    warnings: processWarnings,
  }
}

/** Matches a claim id, which may not have been converted to a string yet. */
export const matchClaimId = (expected: string) => ({ asymmetricMatch: (id: unknown) => String(id) === expected })

/** A subscription that is ready from the start, for an `AcquireCoordinator`. */
export const READY_SUBSCRIPTION = { isReady: true, ready: () => undefined }
