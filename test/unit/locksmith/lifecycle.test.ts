import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { createLocksmith, type HeldLock, type Locksmith } from '../../../src/index.js'
import { EXCLUSIVE } from '../../../src/locks/mutex.js'
import { lead } from '../../../src/locksmith/features/lead.js'
import { LockManager } from '../../../src/locksmith/lock-manager.js'
import { ACQUIRE_DEFAULTS } from '../../../src/options/acquire.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { sleep } from '../../../src/util/async/timeout.js'
import { processWarnings } from '../../../src/warnings.js'
import { HANDOFF_LIMITS } from '../../support/store/lock-manager.js'

/** Calls that are under way when their locksmith is closed or garbage-collected. */

const DELAY_MS = 100
const OWNED = { owner: 'run-1', ttlMs: 60_000 }
const IDEMPOTENT = { ...OWNED, idempotent: true }

/** Returns a store, a function that delays the replies of one of its methods, and a locksmith on it. */
function setUp() {
  const clock = new FakeClock()
  const store = new TestStore({ clock })
  const delay = (method: 'acquire' | 'renew' | 'release' | 'query') => {
    const send = store[method].bind(store) as (...args: unknown[]) => Promise<unknown>
    const sendSlowly = async (...args: unknown[]) => {
      const reply = await send(...args)
      await sleep(clock, DELAY_MS)
      return reply
    }
    Object.assign(store, { [method]: sendSlowly })
  }
  return { clock, store, delay, other: createLocksmith({ store }) }
}

describe('close() with drainMs', () => {
  /** The late reply leaves too little of this lease, so it is renewed before its holder starts. */
  const short = { ttlMs: 2.5 * DELAY_MS }
  type Call = (locksmith: Locksmith, run: () => void, serialized: string) => Promise<unknown>
  const runAndRelease = (run: () => void) => (lock: HeldLock) => {
    run()
    return lock.release()
  }

  const calls: [string, Call][] = [
    ['acquire()', (locksmith, run) => locksmith.acquire('a', short).then(runAndRelease(run))],
    ['using()', (locksmith, run) => locksmith.using('a', short, run)],
    ['tryUsing()', (locksmith, run) => locksmith.tryUsing('a', short, run)],
    ['once()', (locksmith, run) => locksmith.once('a', short, run)],
    ['tryOnce()', (locksmith, run) => locksmith.tryOnce('a', short, run)],
    ['lead()', (locksmith, run) => locksmith.lead('a', short, run)],
    ['a semaphore', (locksmith, run) => locksmith.semaphore('a', 2).using(short, run)],
    ['several names', (locksmith, run) => locksmith.using(['a', 'b'], run)],
    ['restore()', (locksmith, run, serialized) => locksmith.restore(serialized).then(runAndRelease(run))],
  ]

  /** Makes the call, and returns when it waits for the renewal that precedes its start. */
  async function beginCall(call: Call) {
    const { clock, store, delay, other } = setUp()
    const serialized = (await other.acquire('transferred')).serialize()
    await other.close()
    for (const method of ['acquire', 'renew', 'release'] as const) delay(method)
    const locksmith = createLocksmith({ store })
    await locksmith.query()
    const renew = vi.spyOn(store, 'renew')
    const run = vi.fn()
    const errors: unknown[] = []
    call(locksmith, run, serialized).catch(({ code }) => errors.push(code))
    while (renew.mock.calls.length === 0) await clock.advance(DELAY_MS / 2)
    expect(run).not.toHaveBeenCalled()
    return { clock, store, locksmith, run, errors }
  }

  test.each(calls)('starts a holder that has its lock, and then ends: %s', async (_, call) => {
    const { clock, locksmith, run, errors } = await beginCall(call)
    const onClosed = vi.fn()
    void locksmith.close({ drainMs: 3_600_000 }).then(onClosed)
    await clock.advance(10 * DELAY_MS)
    expect(errors).toEqual([])
    expect(run).toHaveBeenCalledOnce()
    expect(onClosed).toHaveBeenCalled()
  })

  test.each(calls)('starts no holder after drainMs: %s', async (style, call) => {
    const { clock, locksmith, run, errors } = await beginCall(call)
    const closing = locksmith.close({ drainMs: 1 })
    await clock.advance(10 * DELAY_MS)
    await closing
    expect(run).not.toHaveBeenCalled()
    expect(errors).toEqual(style === 'lead()' ? [] : ['LOCK_CLOSED'])
  })

  describe.each([1, 3_600_000])('of %i', (drainMs) => {
    test.each<[string, Call]>([
      ['one name', (locksmith, run) => locksmith.acquire('a', { ...OWNED, ...short }).then(run)],
      ['several names', (locksmith, run) => locksmith.acquire(['a', 'b'], OWNED).then(run)],
    ])("rejects an owner's request for %s, which the step could no longer release", async (_, call) => {
      const { clock, store, locksmith, run, errors } = await beginCall(call)
      const closing = locksmith.close({ drainMs })
      await clock.advance(10 * DELAY_MS)
      await closing
      expect(run).not.toHaveBeenCalled()
      expect(errors).toEqual(['LOCK_CLOSED'])
      expect((await store.query({ name: 'a' })).held).toEqual([])
    })
  })

  test("neither awaits nor renews an owner's lock that restore() is looking up", async () => {
    const { clock, store, delay, other } = setUp()
    await other.acquire('owned', OWNED)
    await other.close()
    delay('query')
    const renew = vi.spyOn(store, 'renew')
    const locksmith = createLocksmith({ store })
    const outcome = locksmith.restore({ name: 'owned', owner: OWNED.owner }).catch(({ code }) => code)
    const onClosed = vi.fn()
    void locksmith.close({ drainMs: 3_600_000 }).then(onClosed)
    await clock.advance(DELAY_MS / 2)
    expect(onClosed).toHaveBeenCalled()

    await clock.advance(DELAY_MS)
    expect(await outcome).toBe('LOCK_CLOSED')
    expect(renew).not.toHaveBeenCalled()
  })

  test("rejects the restore() of an owner's lock, which the step could no longer release", async () => {
    const { clock, store, delay, other } = setUp()
    await other.acquire('owned', OWNED)
    delay('renew')
    const locksmith = createLocksmith({ store })
    const outcome = locksmith.restore({ name: 'owned', owner: OWNED.owner }).catch(({ code }) => code)
    await clock.advance(DELAY_MS / 2)
    void locksmith.close({ drainMs: 3_600_000 })
    await clock.advance(2 * DELAY_MS)
    expect(await outcome).toBe('LOCK_CLOSED')
    expect((await other.query()).held).toMatchObject([{ owner: OWNED.owner }])
    await other.close()
  })

  test('rejects an idempotent request, which a retry can repeat', async () => {
    const { clock, locksmith, run, errors } = await beginCall((caller, start) => caller.acquire('a', IDEMPOTENT).then(start))
    void locksmith.close({ drainMs: 3_600_000 })
    await clock.advance(10 * DELAY_MS)
    expect(run).not.toHaveBeenCalled()
    expect(errors).toEqual(['LOCK_CLOSED'])
  })

  test('rejects a new restore(), and waits for the block of a holder that transfers its lock', async () => {
    const { clock, other: locksmith } = setUp()
    await locksmith.acquire('owned', OWNED)
    const lock = await locksmith.acquire('a')
    const onClosed = vi.fn()
    void locksmith.close({ drainMs: 3_600_000 }).then(onClosed)
    await expect(locksmith.restore({ name: 'owned', owner: OWNED.owner })).rejects.toMatchObject({ code: 'LOCK_CLOSED' })
    lock.serialize()
    await clock.advance(DELAY_MS)
    expect(onClosed).not.toHaveBeenCalled()

    await lock[Symbol.asyncDispose]()
    await clock.advance(DELAY_MS)
    expect(onClosed).toHaveBeenCalled()
  })
})

describe('a locksmith is not idle, so that garbage collection does not close it,', () => {
  const release = (lock: HeldLock | null) => lock?.release()
  const loseFirstTerm = (manager: LockManager) => {
    let termCount = 0
    return lead(manager, 'a', {}, async ({ signal }) => {
      if (++termCount > 1) return
      await manager.services.store.forceRelease('a')
      await sleep(manager.clock, 3 * DELAY_MS)
      expect(signal.aborted).toBe(true)
    })
  }

  test.each<[string, (manager: LockManager) => Promise<unknown>, string?]>([
    ['a request waits for the driver', (manager) => manager.acquire('a', EXCLUSIVE, {}, true).then(release)],
    ['an idempotent request waits for the driver', (manager) => manager.acquire('a', EXCLUSIVE, IDEMPOTENT).then(release)],
    ['a skipped call looks up the holders', (manager) => manager.run('busy', EXCLUSIVE, {}, () => {}, true)],
    ['a timeout looks up the holders', (manager) => manager.acquire('busy', EXCLUSIVE, { waitMs: 10 }), 'LOCK_TIMEOUT'],
    ['restore() looks up its lock', (manager) => manager.restore({ name: 'busy', owner: OWNED.owner }).then(release)],
    ['a leader finishes a lost term', loseFirstTerm],
  ])('while %s', async (_, call, expected = 'resolved') => {
    const { clock, store, delay, other } = setUp()
    await other.acquire('busy', OWNED)
    await other.close()
    delay('query')
    Object.assign(store, { load: () => sleep(clock, DELAY_MS) })
    const defaults = { ...ACQUIRE_DEFAULTS, warnings: processWarnings }
    const identity = { label: undefined, host: 'h', pid: 1 }
    const manager = new LockManager({ store, clock, defaults, identity, handoffLimits: HANDOFF_LIMITS, detectDeadlocks: true })
    onTestFinished(() => void manager.close())

    let outcome: string | undefined
    call(manager).then(
      () => (outcome = 'resolved'),
      (error) => (outcome = error.code ?? String(error)),
    )
    while (outcome === undefined) {
      expect(manager.isIdle).toBe(false)
      await clock.advance(DELAY_MS / 2)
    }
    expect([outcome, manager.isIdle]).toEqual([expected, true])
  })
})
