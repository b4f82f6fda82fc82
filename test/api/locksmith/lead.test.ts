import { setTimeout as delay } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import type { HeldLock } from '../../../src/index.js'
import { getRejection, waitForWaiters } from '../../support/locksmiths.js'
import { LeaderCandidates } from '../../support/processes/leaders.js'
import { useWorkers } from '../../support/processes/processes.js'
import { LEASE_MS, skipAhead } from '../../support/real-clocks.js'
import { describeEachStore } from '../../support/stores.js'
import { until } from '../../support/util/until.js'

/** Leader election: how a term ends, and which candidate leads next. Each locksmith simulates a separate process. */

useWorkers()

/** Creates a leader callback that runs until the test calls `end()` or, with `stopsOnAbort`, until its signal aborts. */
function createLeader({ stopsOnAbort = false } = {}) {
  const terms: HeldLock[] = []
  let end: (failure?: Error) => void = () => {}
  const fn = async (lock: HeldLock): Promise<void> => {
    terms.push(lock)
    const failure = await new Promise<Error | undefined>((resolve) => {
      end = resolve
      if (stopsOnAbort) lock.signal.addEventListener('abort', () => resolve(lock.signal.reason))
    })
    if (failure !== undefined) throw failure
  }
  const waitForTerm = (count = 1) => until(() => terms.length === count && terms[count - 1], { description: `term ${count} begins` })
  return { fn, terms, waitForTerm, end: (failure?: Error) => end(failure) }
}

let count = 0

describeEachStore((store) => {
  const { create, redis } = store

  describe('lead', () => {
    const uniqueName = () => `leader${count++}`

    test.each(['release', Symbol.asyncDispose] as const)('stops a leader that steps down with %s, and then resolves', async (method) => {
      const name = uniqueName()
      const [a, b] = [createLeader({ stopsOnAbort: true }), createLeader()]
      const first = create().lead(name, a.fn)
      const lock = await a.waitForTerm()
      const second = create().lead(name, b.fn)

      const releasing = lock[method]()
      expect(lock.signal.reason).toMatchObject({ code: 'LOCK_LOST', message: expect.stringContaining('stepping down') })
      await Promise.all([releasing, first, b.waitForTerm()])
      b.end()
      await second
      expect([a.terms.length, b.terms[0]?.signal.aborted]).toEqual([1, false])
    })

    test('after a release, ignores only the errors that report it', async () => {
      const stepDown = (then: (lock: HeldLock) => unknown) =>
        create().lead(uniqueName(), async (lock) => {
          await lock.release()
          await then(lock)
        })
      await stepDown((lock) => lock.assertHeld())
      await stepDown(({ signal }) => delay(60_000, undefined, { signal }))
      await expect(stepDown(() => Promise.reject(new Error('no more')))).rejects.toThrow('no more')
    })

    test('runs one leader at a time, and moves on to the next when the callback returns or throws', async () => {
      const name = uniqueName()
      const [a, b, c] = [createLeader(), createLeader(), createLeader()]
      const first = create().lead(name, a.fn)
      await a.waitForTerm()
      const second = getRejection(create().lead(name, b.fn))
      const observer = create()
      await waitForWaiters(observer, name, 1)
      const third = create().lead(name, c.fn)
      await waitForWaiters(observer, name, 2)
      expect([b.terms, c.terms]).toEqual([[], []])
      a.end()
      expect(await first).toBeUndefined()
      await b.waitForTerm()
      const failure = new Error('no more')
      b.end(failure)
      expect(await second).toBe(failure)
      await c.waitForTerm()
      c.end()
      await third
      expect([a, b, c].map(({ terms }) => terms.length)).toEqual([1, 1, 1])
      expect(a.terms[0]!.fencingToken).toBeLessThan(b.terms[0]!.fencingToken)
      expect(await observer.query({ name })).toEqual({ held: [], pending: [] })
    })

    test.each([
      ['returns', undefined],
      ['throws', new Error('interrupted')],
    ])('rejoins the end of the queue when the callback %s after losing the lock', async (_what, failure) => {
      const name = uniqueName()
      const [a, b] = [createLeader(), createLeader()]
      const first = create().lead(name, a.fn)
      const lost = await a.waitForTerm()
      const second = create().lead(name, b.fn)
      const observer = create()
      await waitForWaiters(observer, name, 1)
      await observer.forceRelease(name)
      await b.waitForTerm()
      await until(() => lost.signal.aborted)
      // The former leader does not rejoin the queue until its callback has finished.
      expect((await observer.query({ name })).pending).toEqual([])
      a.end(failure)
      await waitForWaiters(observer, name, 1)
      b.end()
      await second
      expect((await a.waitForTerm(2)).fencingToken).toBeGreaterThan(b.terms[0]!.fencingToken)
      a.end()
      await first
    })

    test('never leads if the signal aborts before the call or while waiting', async () => {
      const name = uniqueName()
      const [a, b] = [createLeader(), createLeader()]
      const reason = new Error('enough')
      expect(await getRejection(create().lead(name, { signal: AbortSignal.abort(reason) }, b.fn))).toBe(reason)
      const first = create().lead(name, a.fn)
      await a.waitForTerm()
      const controller = new AbortController()
      const waiting = getRejection(create().lead(name, { signal: controller.signal }, b.fn))
      const observer = create()
      await waitForWaiters(observer, name, 1)
      controller.abort(reason)
      expect(await waiting).toBe(reason)
      await waitForWaiters(observer, name, 0)
      a.end()
      await first
      expect(b.terms).toEqual([])
    })

    test("aborts the lock's signal when the caller's signal aborts, and holds the lock until the callback returns", async () => {
      const name = uniqueName()
      const [a, b] = [createLeader(), createLeader()]
      const controller = new AbortController()
      const first = create().lead(name, { signal: controller.signal }, a.fn)
      const lock = await a.waitForTerm()
      const second = create().lead(name, b.fn)
      const observer = create()
      await waitForWaiters(observer, name, 1)
      const reason = new Error('a new version comes')
      controller.abort(reason)
      expect(lock.signal.reason).toMatchObject({ code: 'LOCK_LOST', cause: reason })
      expect(lock.state).toBe('held')
      await waitForWaiters(observer, name, 1)
      a.end()
      expect(await first).toBeUndefined()
      await b.waitForTerm()
      b.end()
      await second
      expect(a.terms).toHaveLength(1)
    })

    test('does not rejoin the queue if the lock is lost after the signal has aborted', async () => {
      const name = uniqueName()
      const a = createLeader()
      const controller = new AbortController()
      const first = create().lead(name, { signal: controller.signal }, a.fn)
      const lock = await a.waitForTerm()
      controller.abort()
      const observer = create()
      await observer.forceRelease(name)
      await until(() => lock.state === 'lost')
      a.end()
      await first
      expect(a.terms).toHaveLength(1)
    })

    test('resolves for both waiters and the leader on close(), and the next candidate leads', async () => {
      const name = uniqueName()
      const [a, b, c] = [createLeader({ stopsOnAbort: true }), createLeader(), createLeader()]
      const [locksmith, other, lastLocksmith] = [create(), create(), create()]
      const first = locksmith.lead(name, a.fn)
      await a.waitForTerm()
      const waiting = other.lead(name, b.fn)
      await waitForWaiters(lastLocksmith, name, 1)
      const third = lastLocksmith.lead(name, c.fn)
      await waitForWaiters(lastLocksmith, name, 2)
      await other.close()
      expect(await waiting).toBeUndefined()
      await locksmith.close()
      // The callback threw its signal's abort reason.
      expect(await first).toBeUndefined()
      await c.waitForTerm()
      c.end()
      await third
      expect([a.terms.length, b.terms.length]).toEqual([1, 0])
    })

    test('ignores callback errors that are caused only by close()', async () => {
      const locksmith = create()
      const failure = new Error('the disk is full')
      const aborted = ({ signal }: HeldLock) => until(() => signal.aborted)
      const callbacks: ((lock: HeldLock) => Promise<unknown>)[] = [
        ({ signal }) => delay(60_000, undefined, { signal }),
        (lock) => aborted(lock).then(() => lock.signal.throwIfAborted()),
        ({ name }) => locksmith.acquire(name),
        (lock) => aborted(lock).then(() => Promise.reject(failure)),
      ]
      let startedCount = 0
      const run = (callback: (lock: HeldLock) => Promise<unknown>) =>
        locksmith.lead(uniqueName(), async (lock) => {
          startedCount += 1
          await callback(lock)
        })
      const results = callbacks.map((callback) => run(callback).catch((error) => error))
      await until(() => startedCount === callbacks.length)
      await locksmith.close()
      expect(await Promise.all(results)).toEqual([undefined, undefined, undefined, failure])
    })

    test('rejects with LOCK_CLOSED and AbortError from the callback if its own locksmith is open', async () => {
      const [locksmith, closed] = [create(), create()]
      await closed.close()
      expect(await getRejection(locksmith.lead(uniqueName(), async () => void (await closed.acquire('k'))))).toMatchObject({
        code: 'LOCK_CLOSED',
      })
      const aborted = { signal: AbortSignal.abort() }
      expect(await getRejection(locksmith.lead(uniqueName(), () => delay(1, undefined, aborted)))).toMatchObject({ name: 'AbortError' })
    })

    test('resolves the first call after close() and rejects the next, so that a loop around lead() ends', async () => {
      const [locksmith, a] = [create(), createLeader()]
      await locksmith.close()
      expect(await locksmith.lead(uniqueName(), a.fn)).toBeUndefined()
      expect(await getRejection(locksmith.lead(uniqueName(), a.fn))).toMatchObject({ code: 'LOCK_CLOSED' })
      expect(a.terms).toEqual([])
    })

    test('rejects with a value that the callback throws after close(), unless it is the abort reason', async () => {
      const [locksmith, other] = [create(), create()]
      const [a, b] = [createLeader(), createLeader({ stopsOnAbort: true })]
      const [failing, stopping] = [locksmith.lead(uniqueName(), a.fn).catch((error) => error), other.lead(uniqueName(), b.fn)]
      await Promise.all([a.waitForTerm(), b.waitForTerm()])
      const closed = Promise.all([locksmith.close(), other.close()])
      a.end('a text' as unknown as Error)
      expect(await failing).toBe('a text')
      expect(await stopping).toBeUndefined()
      await closed
    })

    test('close({ drainMs }) lets a once() callback finish before it aborts a leader', async () => {
      const [name, job] = [uniqueName(), uniqueName()]
      const [a, b] = [createLeader({ stopsOnAbort: true }), createLeader()]
      const [locksmith, other] = [create(), create()]
      const first = locksmith.lead(name, a.fn)
      const lock = await a.waitForTerm()
      let end = (_: string) => {}
      const locks: HeldLock[] = []
      const run = (held: HeldLock) => {
        locks.push(held)
        return new Promise<string>((resolve) => {
          end = resolve
        })
      }
      const running = locksmith.once(job, run)
      await until(() => locks.length === 1)
      const localCall = getRejection(locksmith.once(job, run))
      const remoteCall = other.once(job, run)
      const second = other.lead(name, b.fn)
      await waitForWaiters(other, job, 2)
      await waitForWaiters(other, name, 1)
      const closed = locksmith.close({ drainMs: 8_000 })
      expect(await localCall).toMatchObject({ code: 'LOCK_CLOSED' })
      end('done')
      expect(await Promise.all([running, remoteCall])).toEqual(['done', 'done'])
      expect([locks[0]!.signal.aborted, lock.signal.aborted]).toEqual([false, false])
      await skipAhead(8_000)
      await closed
      expect(await first).toBeUndefined()
      await b.waitForTerm()
      b.end()
      await second
      expect(locks).toHaveLength(1)
    })
  })

  if (store.scope !== 'process')
    test('elects a new leader before the lease expires when the leader stops or closes, and never has two', async () => {
      const leaders = new LeaderCandidates(store, { ttlMs: 600_000 })
      await Promise.all([leaders.start(), leaders.start(), leaders.start()])
      for (const ending of ['stop', 'close'] as const) await leaders.replaceLeader(ending)
      expect(await leaders.close()).toEqual([])
    })

  if (redis)
    test('aborts the leader and elects exactly one when the server crashes and restarts empty', async () => {
      const options = { ttlMs: LEASE_MS }
      const candidates = [createLeader({ stopsOnAbort: true }), createLeader({ stopsOnAbort: true }), createLeader({ stopsOnAbort: true })]
      const controller = new AbortController()
      const { signal } = controller
      const calls = candidates.map(({ fn }) => create({ graceMs: 500 }).lead('k', { ...options, signal }, fn))
      const terms = () => candidates.flatMap((candidate) => candidate.terms)
      await until(() => terms().length === 1)
      await waitForWaiters(create(), 'k', 2)
      await redis.server.kill()
      await skipAhead(LEASE_MS)
      await until(() => terms()[0]!.signal.aborted)
      await redis.server.start()
      const last = await until(() => terms().find((lock) => !lock.signal.aborted), { timeoutMs: 20_000 })
      await waitForWaiters(create(), 'k', 2)
      expect(terms().filter((lock) => !lock.signal.aborted)).toEqual([last])
      controller.abort()
      await Promise.allSettled(calls)
    })
})
