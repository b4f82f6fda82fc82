import { describe, expect, test, vi } from 'vitest'
import { AcquireCoordinator } from '../../../src/acquire/acquire-coordinator.js'
import { GraceGate, MAX_WITHHELD_MS } from '../../../src/lease/grace-gate.js'
import type { Role } from '../../../src/options/roles.js'
import { GraceFailure } from '../../../src/store/grace-failure.js'
import type { LossCause, LossCheck, LossListener, LossMonitor } from '../../../src/store/loss-monitor.js'
import { type ClaimReply, type ClaimRequest, StoreFailure } from '../../../src/store/store.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { type LockWarning, Warnings } from '../../../src/warnings.js'
import { collectEvents } from '../../support/locksmiths.js'
import { FakeStore } from '../../support/store/fake-store.js'
import { createContext, HANDOFF_LIMITS } from '../../support/store/lock-manager.js'

const GRACE_MS = 30_000
const CHECK_INTERVAL_MS = 3_000
const REQUEST: ClaimRequest = {
  name: 'a',
  id: 'claim',
  mode: 'exclusive',
  permits: 1,
  limit: 1,
  ttlMs: 10_000,
  priority: 0,
  ticket: 0,
  queue: true,
  info: '',
}

const SENDER = { isClosed: false }

/** Each lock is on a server of its own name. Only that of `a` loses data. */
class FakeMonitor implements LossMonitor {
  readonly checks: LossCheck[] = []
  listener: LossListener | undefined
  failure: StoreFailure | undefined
  /** Delays the replies to checks. */
  whenAnswering: Promise<void> | undefined
  settledAtMs = 0
  private stamp = 1
  private loss: { cause: LossCause; minReplicas: number | undefined; fromMs: number } | undefined

  constructor(private readonly clock: FakeClock) {}

  /** A new stamp, with or without a pause. */
  change(cause?: LossCause, minReplicas?: number): void {
    this.stamp += 1
    this.loss = cause && { cause, minReplicas, fromMs: this.clock.now() }
  }

  /** All processes have answered after a flush. */
  endPause(): void {
    this.loss = undefined
  }

  getServer(name: string): string {
    return name
  }

  watch(listener: LossListener): () => void {
    this.listener = listener
    return () => (this.listener = undefined)
  }

  async check(server: string, check: LossCheck) {
    this.checks.push(check)
    await this.whenAnswering
    if (this.failure !== undefined) throw this.failure
    if (server !== 'a') return { stamp: '1', record: 'record 1', pause: undefined }

    const { loss, stamp, clock } = this
    const elapsedMs = clock.now() - (loss?.fromMs ?? 0)
    const pause = loss !== undefined && elapsedMs < GRACE_MS ? { ...loss, elapsedMs, remainingMs: GRACE_MS - elapsedMs } : undefined
    return { stamp: `${stamp}`, record: `record ${stamp}`, pause, settleMs: Math.max(0, this.settledAtMs - clock.now()) }
  }

  async findGracePeriod(): Promise<undefined> {}
}

/** A gate in front of a store that grants and renews everything. */
function setUp(graceMs = GRACE_MS) {
  const clock = new FakeClock()
  const monitor = new FakeMonitor(clock)
  const store = Object.assign(new FakeStore(), { lossMonitor: monitor })
  const sent: string[] = []
  store.autoReply('acquire', ({ ttlMs }) => {
    sent.push('acquire')
    return { status: 'granted', fencingToken: sent.length, validUntilMs: clock.now() + ttlMs, othersWait: false, allowsHandoff: true }
  })
  store.autoReply('renew', (_name, _id, ttlMs) => {
    sent.push('renew')
    return { status: 'held', validUntilMs: clock.now() + ttlMs, othersWait: false }
  })

  const warnings: LockWarning[] = []
  const host = { holdsLocks: vi.fn(() => false), verifyLocks: vi.fn(async () => true), onOpened: vi.fn() }
  const gate = new GraceGate(store, clock, new Warnings((warning) => warnings.push(warning)), graceMs, host)

  /** The outcome is the reply or the error, once there is one. */
  const acquire = async (request: Partial<ClaimRequest> = {}, role?: Role) => {
    const call: { outcome?: any } = {}
    const settle = (outcome: unknown) => (call.outcome = outcome)
    gate.acquire({ ...REQUEST, ...request }, role, SENDER, settle, settle)
    await clock.advance(0)
    return call
  }
  const isGranted = async (...args: Parameters<typeof acquire>) => (await acquire(...args)).outcome?.status === 'granted'

  /** The locksmith has used the server, which then changes. */
  const change = async (cause?: LossCause, minReplicas?: number) => {
    await acquire()
    monitor.change(cause, minReplicas)
    monitor.listener?.onDoubt()
    await clock.advance(0)
    sent.length = 0
  }
  return { clock, monitor, store, gate, host, sent, warnings, acquire, isGranted, change }
}

describe('without a loss', () => {
  test('the first grant waits for one check, and later ones for none', async () => {
    const { clock, monitor, sent, acquire, isGranted, host } = setUp()
    let answer = () => {}
    monitor.whenAnswering = new Promise((resolve) => (answer = resolve))
    const first = await acquire()
    expect([sent, first.outcome]).toEqual([['acquire'], undefined])

    answer()
    await clock.advance(0)
    expect(first.outcome).toMatchObject({ status: 'granted' })
    expect(await isGranted()).toBe(true)
    expect([sent, monitor.checks.length]).toEqual([['acquire', 'acquire'], 1])
    expect(host.verifyLocks).not.toHaveBeenCalled()
  })

  test('the server is checked regularly while a lock is held, and then no timer remains', async () => {
    const { clock, monitor, host, acquire } = setUp()
    host.holdsLocks.mockReturnValue(true)
    await acquire()
    await clock.advance(10 * CHECK_INTERVAL_MS)
    expect(monitor.checks).toHaveLength(11)

    host.holdsLocks.mockReturnValue(false)
    await clock.advance(10 * CHECK_INTERVAL_MS)
    expect([monitor.checks.length, clock.pending]).toEqual([11, 0])
  })

  test('a server that has just started gets time for reports of a loss', async () => {
    const { clock, monitor, acquire, warnings } = setUp()
    monitor.settledAtMs = clock.now() + 1_100
    const call = await acquire({ queue: false })
    await clock.advance(1_099)
    expect(call.outcome).toBeUndefined()
    await clock.advance(1)
    expect([call.outcome?.status, warnings]).toEqual(['granted', []])
  })

  test('a grant outlasts a slow check of a server that has just started', async () => {
    const { clock, monitor, acquire, warnings } = setUp()
    monitor.whenAnswering = new Promise((resolve) => void clock.after(MAX_WITHHELD_MS + 1, resolve))
    monitor.settledAtMs = clock.now() + MAX_WITHHELD_MS + 500
    const call = await acquire()
    await clock.advance(MAX_WITHHELD_MS + 500)
    expect(call.outcome).toMatchObject({ status: 'granted' })
    expect(warnings).toEqual([])
  })

  test('a server on which losses cannot be detected grants locks without a warning', async () => {
    const { monitor, warnings, isGranted } = setUp()
    vi.spyOn(monitor as LossMonitor, 'check').mockResolvedValue(undefined)
    expect([await isGranted(), await isGranted(), warnings]).toEqual([true, true, []])
  })

  test('graceMs: 0 makes no check', async () => {
    const { clock, monitor, gate, isGranted } = setUp(0)
    monitor.change('restart')
    expect(await isGranted()).toBe(true)
    expect([monitor.checks, clock.pending, gate.allowsHandoff('a')]).toEqual([[], 0, true])
  })
})

describe('a request that is canceled while it waits here', () => {
  function setUpClaim() {
    const context = setUp()
    const { clock, store, gate, sent } = context
    store.autoReply('release', () => {
      sent.push('release')
      return { status: 'released' }
    })
    const notifications = { isReady: true, ready: () => undefined }
    const options = { handoffLimits: HANDOFF_LIMITS, notifications }
    const coordinator = new AcquireCoordinator({ ...createContext(store, clock), graceGate: gate }, options)
    const controller = new AbortController()
    const claim = () => void coordinator.acquire(REQUEST, { waitMs: GRACE_MS, signal: controller.signal }).catch(() => {})
    const abort = async () => {
      await clock.advance(0)
      controller.abort()
      await clock.advance(0)
    }
    return { ...context, claim, abort }
  }

  test('is neither confirmed nor repeated after the check', async () => {
    const { clock, monitor, sent, change, claim, abort } = setUpClaim()
    await change()
    let answer = () => {}
    monitor.whenAnswering = new Promise((resolve) => (answer = resolve))
    claim()
    monitor.listener?.onDoubt()
    await abort()
    expect(sent).toEqual(['acquire', 'release'])

    answer()
    await clock.advance(MAX_WITHHELD_MS)
    expect(sent.filter((method) => method !== 'release')).toEqual(['acquire'])
  })

  test('is not repeated when the confirmation finds its grant released', async () => {
    const { clock, monitor, store, sent, change, claim, abort } = setUpClaim()
    await change()
    const renew = vi.spyOn(store, 'renew').mockImplementation(() => abort().then(() => ({ status: 'lost' })))
    claim()
    monitor.listener?.onDoubt()
    await vi.waitFor(() => expect(renew.mock.settledResults).toMatchObject([{ type: 'fulfilled' }]))
    await clock.advance(MAX_WITHHELD_MS)
    expect(sent.filter((method) => method !== 'release')).toEqual(['acquire'])
  })

  test('is not sent at the end of the pause', async () => {
    const { clock, sent, change, claim, abort } = setUpClaim()
    await change('restart')
    await clock.advance(GRACE_MS - 1_000)
    claim()
    await abort()
    await clock.advance(MAX_WITHHELD_MS)
    expect(sent).not.toContain('acquire')
  })
})

describe('a short waitMs', () => {
  const NEVER = new Promise<never>(() => {})

  function setUpClaims() {
    const { clock, monitor, store, gate } = setUp()
    const context = { ...createContext(store, clock), graceGate: gate }
    const notifications = { isReady: true, ready: () => undefined }
    const coordinator = new AcquireCoordinator(context, { handoffLimits: HANDOFF_LIMITS, notifications })
    const claim = async (name: string) => {
      const call: { outcome?: any } = {}
      const settle = (outcome: unknown) => (call.outcome = outcome)
      coordinator.acquire({ ...REQUEST, name }, { waitMs: 20 }).then(settle, settle)
      await clock.advance(0)
      return call
    }
    /** Lets time pass, at whose end the store replies to some request. */
    const replyAfter = async (delayMs: number) => {
      await clock.advance(delayMs)
      Object.assign(store, { lastReplyAtMs: clock.now() })
    }
    return { clock, monitor, store, claim, replyAfter }
  }

  test('ends 250 ms after the last reply if the check gets none', async () => {
    const { clock, monitor, claim, replyAfter } = setUpClaims()
    monitor.whenAnswering = NEVER
    const call = await claim('a')
    await replyAfter(100)
    await clock.advance(249)
    expect(call.outcome).toBeUndefined()
    await clock.advance(1)
    expect(call.outcome).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('no response') })
  })

  test('gives the check one second while the store replies', async () => {
    const { clock, monitor, claim, replyAfter } = setUpClaims()
    monitor.whenAnswering = NEVER
    const call = await claim('a')
    for (let count = 0; count < 9; count += 1) await replyAfter(111)
    expect(call.outcome).toBeUndefined()
    await clock.advance(1)
    expect(call.outcome).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  })

  test('does not wait long for a process that fails to answer after a flush', async () => {
    const { clock, monitor, claim } = setUpClaims()
    monitor.change('flush')
    const call = await claim('a')
    await clock.advance(250)
    expect(call.outcome).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('flushed') })
  })

  test('gets a free lock on a server that has just started, which prolongs no request for another name', async () => {
    const { clock, monitor, store, claim } = setUpClaims()
    monitor.settledAtMs = clock.now() + 1_100
    const withheld = await claim('a')
    store.autoReply('acquire', () => NEVER as never)
    const unanswered = await claim('b')
    await clock.advance(250)
    expect([withheld.outcome, unanswered.outcome?.code]).toEqual([undefined, 'LOCK_UNAVAILABLE'])
    await clock.advance(850)
    expect(withheld.outcome).toMatchObject({ claimId: expect.any(String) })
  })
})

describe('after a doubt', () => {
  test('an idle locksmith checks at once, and says what it remembers', async () => {
    const { clock, monitor, acquire } = setUp()
    await acquire()
    await clock.advance(10 * CHECK_INTERVAL_MS)
    monitor.checks.length = 0
    monitor.listener?.onDoubt()
    expect(monitor.checks).toMatchObject([{ remembered: 'record 1', isRoutine: false }])
  })

  test('locks are verified only if the stamp has changed', async () => {
    const { clock, monitor, host, acquire, change } = setUp()
    await acquire()
    monitor.listener?.onDoubt()
    await clock.advance(0)
    expect(host.verifyLocks).not.toHaveBeenCalled()
    await change()
    expect(host.verifyLocks).toHaveBeenCalledOnce()
  })

  test('a verification is repeated until it succeeds, and no lock is handed off meanwhile', async () => {
    const { clock, gate, host, change } = setUp()
    host.holdsLocks.mockReturnValue(true)
    host.verifyLocks.mockResolvedValue(false)
    await change()
    await clock.advance(1_000)
    expect(gate.allowsHandoff('a')).toBe(false)

    host.verifyLocks.mockResolvedValue(true)
    await clock.advance(500)
    expect(gate.allowsHandoff('a')).toBe(true)
  })

  test('a grant that was on its way is used only if the store still has it', async () => {
    const { clock, monitor, store, gate, sent, acquire } = setUp()
    await acquire()
    const acquireAcrossDoubt = async () => {
      sent.length = 0
      const reply = new Promise<ClaimReply>((resolve, reject) => gate.acquire(REQUEST, undefined, SENDER, resolve, reject))
      monitor.listener?.onDoubt()
      await clock.advance(0)
      return reply
    }
    expect([(await acquireAcrossDoubt()).status, sent]).toEqual(['granted', ['acquire', 'renew']])

    store.autoReply('renew', () => ({ status: 'lost' }))
    expect([await acquireAcrossDoubt(), sent]).toMatchObject([{ fencingToken: 2, isRepeated: true }, ['acquire', 'acquire']])
  })

  test('only refusals without a gap count as time in which the server was down', async () => {
    const { clock, monitor, acquire } = setUp()
    await acquire()
    await clock.advance(10 * CHECK_INTERVAL_MS)
    for (const delayMs of [0, 1_000, 5_000, 1_000, 1_000]) {
      await clock.advance(delayMs)
      monitor.listener?.onRefused()
    }
    monitor.listener?.onDoubt()
    expect(monitor.checks.at(-1)?.refusedMs).toBe(2_000)
  })
})

describe('if a routine check finds a new stamp', () => {
  async function setUpHolder() {
    const context = setUp()
    context.host.holdsLocks.mockReturnValue(true)
    await context.acquire()
    context.monitor.change()
    return context
  }

  test('no grant is used until the held locks have been verified', async () => {
    const { clock, gate, host, acquire } = await setUpHolder()
    let finish = (_isVerified: boolean) => {}
    host.verifyLocks.mockReturnValue(new Promise((resolve) => (finish = resolve)))
    await clock.advance(CHECK_INTERVAL_MS)
    const call = await acquire()
    expect([call.outcome, gate.allowsPushedGrant(REQUEST, undefined)]).toEqual([undefined, false])

    finish(true)
    await clock.advance(0)
    expect(call.outcome).toMatchObject({ status: 'granted' })
  })

  test('a grant that was on its way is confirmed', async () => {
    const { clock, store, sent, acquire } = await setUpHolder()
    const send = store.acquire.bind(store)
    vi.spyOn(store, 'acquire').mockImplementation(async (request) => {
      const reply = await send(request)
      await new Promise<void>((resolve) => void clock.after(CHECK_INTERVAL_MS + 100, resolve))
      return reply
    })
    sent.length = 0
    const call = await acquire()
    await clock.advance(CHECK_INTERVAL_MS + 100)
    expect([call.outcome?.status, sent]).toEqual(['granted', ['acquire', 'renew']])
  })
})

describe('during a pause', () => {
  test('requests fail without reaching the store, and only the first causes a warning', async () => {
    const { gate, sent, warnings, acquire, change } = setUp()
    await change('failover')
    expect(warnings).toEqual([])

    for (const queue of [true, false]) expect((await acquire({ queue })).outcome).toBeInstanceOf(GraceFailure)
    expect(sent).toEqual([])
    expect(warnings).toEqual([{ code: 'GRACE_PERIOD', message: expect.stringMatching(/failed over.* ends in 30 s/) }])
    expect(gate.explain(REQUEST, undefined)?.message).toMatch(/failed over/)
  })

  test('a busy lock is blamed on a flush only once the answers are overdue', async () => {
    const { clock, gate, host, change } = setUp()
    host.holdsLocks.mockReturnValue(true)
    await change('flush')
    expect([gate.explain(REQUEST, undefined), gate.explain(REQUEST, undefined, true)]).toEqual([expect.any(GraceFailure), undefined])
    await clock.advance(MAX_WITHHELD_MS)
    expect(gate.explain(REQUEST, undefined, true)).toBeInstanceOf(GraceFailure)
  })

  test('no handoff or pushed grant is used, except on another server', async () => {
    const { gate, isGranted, change } = setUp()
    await change('failover')
    expect(await isGranted({ name: 'b' })).toBe(true)
    const getPermissions = (name: string) => [gate.allowsHandoff(name), gate.allowsPushedGrant({ ...REQUEST, name }, undefined)]
    expect(getPermissions('a')).toEqual([false, false])
    expect(getPermissions('b')).toEqual([true, true])
  })

  test('a locksmith that was idle finds it before it uses a grant', async () => {
    const { clock, monitor, acquire } = setUp()
    await acquire()
    await clock.advance(10 * CHECK_INTERVAL_MS)
    monitor.change('restart')
    expect((await acquire()).outcome).toBeInstanceOf(GraceFailure)
  })

  test('a request waits for an end that is near, unless it is a single attempt', async () => {
    const { clock, host, acquire, change } = setUp()
    host.holdsLocks.mockReturnValue(true)
    await change('restart')
    await clock.advance(GRACE_MS - 1_000)
    const [waiting, attempt] = [await acquire(), await acquire({ queue: false })]
    expect(attempt.outcome).toBeInstanceOf(GraceFailure)

    await clock.advance(999)
    expect(waiting.outcome).toBeUndefined()
    await clock.advance(1)
    expect(waiting.outcome).toMatchObject({ status: 'granted', validUntilMs: clock.now() + REQUEST.ttlMs })
    expect(host.onOpened).toHaveBeenCalledOnce()
  })

  test('the next pause has a warning of its own', async () => {
    const { clock, host, warnings, acquire, change } = setUp()
    host.holdsLocks.mockReturnValue(true)
    for (const cause of ['restart', 'failover'] as const) {
      await change(cause)
      await acquire()
      await clock.advance(GRACE_MS)
    }
    expect(warnings.map(({ code }) => code)).toEqual(['GRACE_PERIOD', 'GRACE_PERIOD'])
  })

  test.each([undefined, 'flush'] as const)('a record that was lost again does not end it (%s)', async (cause) => {
    const { clock, monitor, isGranted, change } = setUp()
    await change('restart')
    await change(cause)
    monitor.endPause()
    await clock.advance(GRACE_MS - MAX_WITHHELD_MS - 1)
    expect(await isGranted({ queue: false })).toBe(false)
    await clock.advance(MAX_WITHHELD_MS + 1)
    expect(await isGranted({ queue: false })).toBe(true)
  })

  test.each([
    [undefined, 'a'],
    [{ shownName: 'limiter' }, 'limiter'],
  ])('the warning event has the name that the caller has used (role: %o)', async (role, name) => {
    const { acquire, change } = setUp()
    await change('restart')
    expect(await collectEvents('halocksmith:warning', () => acquire({}, role))).toMatchObject([{ code: 'GRACE_PERIOD', name }])
  })

  test('a listed holder is usable only if it is clearly older than the pause', async () => {
    const { clock, gate, host, change } = setUp()
    host.holdsLocks.mockReturnValue(true)
    await change('failover')
    await clock.advance(5_000)
    await expect(gate.assertUsable(REQUEST, 5_000 + MAX_WITHHELD_MS - 1)).rejects.toBeInstanceOf(GraceFailure)
    await expect(gate.assertUsable(REQUEST, 5_000 + MAX_WITHHELD_MS)).resolves.toBeUndefined()
  })

  test('a request with enough replicas is exempt', async () => {
    const { isGranted, change } = setUp()
    await change('failover', 2)
    expect([await isGranted(), await isGranted({ minReplicas: 1 }), await isGranted({ minReplicas: 2 })]).toEqual([false, false, true])
    await change('restart')
    expect(await isGranted({ minReplicas: 2 })).toBe(false)
  })

  test("a limiter's quota waits only for its own lease, and its queue not at all", async () => {
    const { clock, isGranted, change } = setUp()
    await change('restart')
    expect(await isGranted({}, { grace: 'none' })).toBe(true)
    await clock.advance(REQUEST.ttlMs - 1)
    expect(await isGranted({ queue: false }, { grace: 'lease' })).toBe(false)
    await clock.advance(1)
    expect([await isGranted({ queue: false }, { grace: 'lease' }), await isGranted()]).toEqual([true, false])
  })

  test('a request that accepts a cached result reaches the store, but gets no grant', async () => {
    const { sent, acquire, change } = setUp()
    await change('restart')
    expect((await acquire({ acceptCachedResult: true })).outcome).toBeInstanceOf(GraceFailure)
    expect(sent).toEqual(['acquire'])
  })

  test('the poll of a waiter reaches the store, so that it keeps its place, but gets no grant', async () => {
    const { sent, acquire, change } = setUp()
    await change('restart')
    expect((await acquire({ ticket: 5 })).outcome).toBeInstanceOf(GraceFailure)
    expect(sent).toEqual(['acquire'])
  })

  test('stop() fails a waiting request at once, and close() leaves no timer', async () => {
    const { clock, monitor, gate, host, acquire, change } = setUp()
    host.holdsLocks.mockReturnValue(true)
    await change('restart')
    await clock.advance(GRACE_MS - 1_000)
    const call = await acquire()
    gate.stop()
    await clock.advance(0)
    expect(call.outcome).toBeInstanceOf(StoreFailure)

    gate.close()
    expect([clock.pending, monitor.listener]).toEqual([0, undefined])
  })
})

describe('after a flush', () => {
  test('a process answers only when it has verified its locks', async () => {
    const { clock, monitor, host, change } = setUp()
    let finish = (_isVerified: boolean) => {}
    host.verifyLocks.mockReturnValue(new Promise((resolve) => (finish = resolve)))
    await change('flush')
    await clock.advance(1_000)
    expect(monitor.checks.at(-1)?.verifiedStamp).toBe('1')

    finish(true)
    await clock.advance(0)
    expect(monitor.checks.at(-1)?.verifiedStamp).toBe('2')
  })

  test('even a single attempt waits for the answers, without a warning', async () => {
    const { clock, monitor, warnings, acquire, change } = setUp()
    await change('flush')
    const call = await acquire({ queue: false })
    await clock.advance(100)
    expect(call.outcome).toBeUndefined()

    monitor.endPause()
    await clock.advance(500)
    expect([call.outcome?.status, warnings]).toEqual(['granted', []])
  })

  test('a request fails if an answer is overdue, whatever its role', async () => {
    const { clock, acquire, change } = setUp()
    await change('flush')
    const call = await acquire({ minReplicas: 1 }, { grace: 'lease' })
    await clock.advance(MAX_WITHHELD_MS + 500)
    expect(call.outcome?.message).toMatch(/flushed.* at the latest/)
  })

  test('failed requests are repeated soon after a late answer, and then the checks end', async () => {
    const { clock, monitor, host, acquire, change } = setUp()
    await change('flush')
    const call = await acquire()
    await clock.advance(10_000)
    expect(call.outcome).toBeInstanceOf(GraceFailure)

    monitor.endPause()
    await clock.advance(500)
    expect(host.onOpened).toHaveBeenCalledOnce()
    const checkCount = monitor.checks.length
    await clock.advance(GRACE_MS)
    expect(monitor.checks).toHaveLength(checkCount)
  })

  test('failed requests are repeated after graceMs if an answer never comes', async () => {
    const { clock, host, acquire, change } = setUp()
    await change('flush')
    await acquire()
    await clock.advance(GRACE_MS - 1)
    expect(host.onOpened).not.toHaveBeenCalled()
    await clock.advance(1)
    expect(host.onOpened).toHaveBeenCalledOnce()
  })

  test('a failed request does not keep the checks going in an outage', async () => {
    const { clock, monitor, acquire, change } = setUp()
    await change('flush')
    await acquire()
    await clock.advance(10_000)
    monitor.failure = new StoreFailure('unreachable', 'down')
    const checkCount = monitor.checks.length
    await clock.advance(GRACE_MS)
    expect(monitor.checks.length - checkCount).toBeLessThanOrEqual(1)
  })
})

describe('if the check fails', () => {
  test('in an outage, no grant is used', async () => {
    const { clock, monitor, acquire } = setUp()
    monitor.failure = new StoreFailure('unreachable', 'no reply')
    const failed = await acquire()
    await clock.advance(500)
    expect(failed.outcome).toBe(monitor.failure)

    monitor.failure = undefined
    const repeated = await acquire()
    await clock.advance(500)
    expect(repeated.outcome).toMatchObject({ status: 'granted' })
  })

  test('because the server refuses it, locking continues with one warning', async () => {
    const { monitor, warnings, isGranted } = setUp()
    monitor.failure = new StoreFailure('refused', 'NOPERM')
    expect([await isGranted(), await isGranted()]).toEqual([true, true])
    expect(warnings).toEqual([{ code: 'NO_GRACE_PERIOD', message: expect.stringContaining('NOPERM') }])
  })

  test('while the server is restored, the next grant has it repeated with the remembered record', async () => {
    const { clock, monitor, warnings, acquire } = setUp()
    await acquire()
    monitor.failure = new StoreFailure('refused', 'the database does not exist')
    monitor.change('restore')
    monitor.listener?.onDoubt()
    await clock.advance(0)
    monitor.failure = undefined

    expect((await acquire()).outcome).toBeInstanceOf(GraceFailure)
    expect(monitor.checks.at(-1)?.remembered).toBe('record 1')
    expect(warnings.map(({ code }) => code)).toEqual(['GRACE_PERIOD'])
  })
})
