import { setTimeout as delay } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import { createLocksmith, type HeldLock, type Locksmith } from '../../src/index.js'
import { TestStore } from '../../src/testing/index.js'
import { errorOf, useLocksmiths, waitersOf } from '../support/locksmiths.js'
import { Leaders } from '../support/processes/leaders.js'
import { useWorkers } from '../support/processes/processes.js'
import { LEASE_MS, skipAhead } from '../support/real-clocks.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'

/** One leader at a time: how it ends, and who follows. Each locksmith is another process to the others. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
useWorkers()
const store = new TestStore()

const SERVERS: [string, () => Locksmith][] = [
  ['Redis', () => makeLocksmith()],
  ['memory', () => createLocksmith({ store })],
]

/** A leader that goes on until it is told to end, by the test or, if it `obeys`, by its signal. */
function leader({ obeys = false } = {}) {
  const terms: HeldLock[] = []
  let end: (failure?: Error) => void = () => {}
  const fn = async (lock: HeldLock): Promise<void> => {
    terms.push(lock)
    const failure = await new Promise<Error | undefined>((resolve) => {
      end = resolve
      if (obeys) lock.signal.addEventListener('abort', () => resolve(lock.signal.reason))
    })
    if (failure !== undefined) throw failure
  }
  const leads = (count = 1) => until(() => terms.length === count && terms[count - 1], { what: `it leads for the ${count}. time` })
  return { fn, terms, leads, end: (failure?: Error) => end(failure) }
}

let count = 0
describe.each(SERVERS)('lead, with locks in %s', (_, make) => {
  const fresh = () => `leader${count++}`

  test('one leads; when it returns, or throws, the next does, and it is over for the first', async () => {
    const name = fresh()
    const [a, b, c] = [leader(), leader(), leader()]
    const first = make().lead(name, a.fn)
    await a.leads()
    const second = errorOf(make().lead(name, b.fn))
    const observer = make()
    await waitersOf(observer, name, 1)
    const third = make().lead(name, c.fn)
    await waitersOf(observer, name, 2)
    expect([b.terms, c.terms]).toEqual([[], []])
    a.end()
    expect(await first).toBeUndefined()
    await b.leads()
    const failure = new Error('no more')
    b.end(failure)
    expect(await second).toBe(failure)
    await c.leads()
    c.end()
    await third
    expect([a, b, c].map(({ terms }) => terms.length)).toEqual([1, 1, 1])
    expect(a.terms[0]!.fencingToken).toBeLessThan(b.terms[0]!.fencingToken)
    expect(await observer.query({ name })).toEqual({ held: [], pending: [] })
  })

  test.each([
    ['returns', undefined],
    ['throws', new Error('interrupted')],
  ])('it loses the lock and %s: it stands again, behind those who wait', async (_what, failure) => {
    const name = fresh()
    const [a, b] = [leader(), leader()]
    const first = make().lead(name, a.fn)
    const lost = await a.leads()
    const second = make().lead(name, b.fn)
    const observer = make()
    await waitersOf(observer, name, 1)
    await observer.forceRelease(name)
    await b.leads()
    await until(() => lost.signal.aborted)
    // Nobody waits for it before it has ended.
    expect((await observer.query({ name })).pending).toEqual([])
    a.end(failure)
    await waitersOf(observer, name, 1)
    b.end()
    await second
    expect((await a.leads(2)).fencingToken).toBeGreaterThan(b.terms[0]!.fencingToken)
    a.end()
    await first
  })

  test('its signal has aborted before, or does while it waits: it never leads', async () => {
    const name = fresh()
    const [a, b] = [leader(), leader()]
    const reason = new Error('enough')
    expect(await errorOf(make().lead(name, { signal: AbortSignal.abort(reason) }, b.fn))).toBe(reason)
    const first = make().lead(name, a.fn)
    await a.leads()
    const controller = new AbortController()
    const waiting = errorOf(make().lead(name, { signal: controller.signal }, b.fn))
    const observer = make()
    await waitersOf(observer, name, 1)
    controller.abort(reason)
    expect(await waiting).toBe(reason)
    await waitersOf(observer, name, 0)
    a.end()
    await first
    expect(b.terms).toEqual([])
  })

  test('its signal aborts while it leads: it is told, keeps the lock to its end, and then leaves', async () => {
    const name = fresh()
    const [a, b] = [leader(), leader()]
    const controller = new AbortController()
    const first = make().lead(name, { signal: controller.signal }, a.fn)
    const lock = await a.leads()
    const second = make().lead(name, b.fn)
    const observer = make()
    await waitersOf(observer, name, 1)
    const reason = new Error('a new version comes')
    controller.abort(reason)
    expect(lock.signal.reason).toMatchObject({ code: 'LOCK_LOST', cause: reason })
    expect(lock.state).toBe('held')
    await waitersOf(observer, name, 1)
    a.end()
    expect(await first).toBeUndefined()
    await b.leads()
    b.end()
    await second
    expect(a.terms).toHaveLength(1)
  })

  test('its signal aborts, and then the lock is lost: it does not stand again', async () => {
    const name = fresh()
    const a = leader()
    const controller = new AbortController()
    const first = make().lead(name, { signal: controller.signal }, a.fn)
    const lock = await a.leads()
    controller.abort()
    const observer = make()
    await observer.forceRelease(name)
    await until(() => lock.state === 'lost')
    a.end()
    await first
    expect(a.terms).toHaveLength(1)
  })

  test('its locksmith is closed: for who waits and who leads it is over, and the next one leads', async () => {
    const name = fresh()
    const [a, b, c] = [leader({ obeys: true }), leader(), leader()]
    const [one, another, last] = [make(), make(), make()]
    const first = one.lead(name, a.fn)
    await a.leads()
    const waiting = another.lead(name, b.fn)
    await waitersOf(last, name, 1)
    const third = last.lead(name, c.fn)
    await waitersOf(last, name, 2)
    await another.close()
    expect(await waiting).toBeUndefined()
    await one.close()
    // It threw what it was told.
    expect(await first).toBeUndefined()
    await c.leads()
    c.end()
    await third
    expect([a.terms.length, b.terms.length]).toEqual([1, 0])
  })

  test('an error that says no more than that the locksmith was closed is none', async () => {
    const locksmith = make()
    const failure = new Error('the disk is full')
    const aborted = ({ signal }: HeldLock) => until(() => signal.aborted)
    const works: ((lock: HeldLock) => Promise<unknown>)[] = [
      ({ signal }) => delay(60_000, undefined, { signal }),
      (lock) => aborted(lock).then(() => lock.signal.throwIfAborted()),
      ({ name }) => locksmith.acquire(name),
      (lock) => aborted(lock).then(() => Promise.reject(failure)),
    ]
    let begun = 0
    const run = (work: (lock: HeldLock) => Promise<unknown>) =>
      locksmith.lead(fresh(), async (lock) => {
        begun += 1
        await work(lock)
      })
    const endings = works.map((work) => run(work).catch((error) => error))
    await until(() => begun === works.length)
    await locksmith.close()
    expect(await Promise.all(endings)).toEqual([undefined, undefined, undefined, failure])
  })

  test('the same errors are failures of a leader whose locksmith was not closed', async () => {
    const [locksmith, closed] = [make(), make()]
    await closed.close()
    expect(await errorOf(locksmith.lead(fresh(), async () => void (await closed.acquire('k'))))).toMatchObject({ code: 'LOCK_CLOSED' })
    const aborted = { signal: AbortSignal.abort() }
    expect(await errorOf(locksmith.lead(fresh(), () => delay(1, undefined, aborted)))).toMatchObject({ name: 'AbortError' })
  })

  test('a program that is closed before it stands for leader ends, and so does a loop around lead', async () => {
    const [locksmith, a] = [make(), leader()]
    await locksmith.close()
    expect(await locksmith.lead(fresh(), a.fn)).toBeUndefined()
    expect(await errorOf(locksmith.lead(fresh(), a.fn))).toMatchObject({ code: 'LOCK_CLOSED' })
    expect(a.terms).toEqual([])
  })

  test('what it throws after close() is its caller’s, unless it only says that it was told to end', async () => {
    const [one, other] = [make(), make()]
    const [a, b] = [leader(), leader({ obeys: true })]
    const [failing, obeying] = [one.lead(fresh(), a.fn).catch((error) => error), other.lead(fresh(), b.fn)]
    await Promise.all([a.leads(), b.leads()])
    const closed = Promise.all([one.close(), other.close()])
    a.end('a text' as unknown as Error)
    expect(await failing).toBe('a text')
    expect(await obeying).toBeUndefined()
    await closed
  })

  test('close({ drainMs }) lets a section of once end, and only then tells a leader', async () => {
    const [name, job] = [fresh(), fresh()]
    const [a, b] = [leader({ obeys: true }), leader()]
    const [one, another] = [make(), make()]
    const first = one.lead(name, a.fn)
    const lock = await a.leads()
    let end = (_: string) => {}
    const seen: HeldLock[] = []
    const run = (held: HeldLock) => {
      seen.push(held)
      return new Promise<string>((resolve) => {
        end = resolve
      })
    }
    const running = one.once(job, run)
    await until(() => seen.length === 1)
    const here = errorOf(one.once(job, run))
    const elsewhere = another.once(job, run)
    const second = another.lead(name, b.fn)
    await waitersOf(another, job, 2)
    await waitersOf(another, name, 1)
    const closed = one.close({ drainMs: 8_000 })
    expect(await here).toMatchObject({ code: 'LOCK_CLOSED' })
    end('done')
    expect(await Promise.all([running, elsewhere])).toEqual(['done', 'done'])
    expect([seen[0]!.signal.aborted, lock.signal.aborted]).toEqual([false, false])
    await skipAhead(8_000)
    await closed
    expect(await first).toBeUndefined()
    await b.leads()
    b.end()
    await second
    expect(seen).toHaveLength(1)
  })
})

test('a process that leads stops or is closed: another one leads before its lease ends, and never two', async () => {
  const leaders = new Leaders(redis, { ttlMs: 600_000 })
  await Promise.all([leaders.start(), leaders.start(), leaders.start()])
  for (const ending of ['stop', 'close'] as const) await leaders.succeed(ending)
  expect(await leaders.close()).toEqual([])
})

test('the server dies and comes back empty: who led is told, and one of all leads again', async () => {
  const options = { ttlMs: LEASE_MS }
  const all = [leader({ obeys: true }), leader({ obeys: true }), leader({ obeys: true })]
  const controller = new AbortController()
  const { signal } = controller
  const calls = all.map(({ fn }) => makeLocksmith().lead('k', { ...options, signal }, fn))
  const terms = () => all.flatMap((one) => one.terms)
  await until(() => terms().length === 1)
  await waitersOf(makeLocksmith(), 'k', 2)
  await redis.server.kill()
  await skipAhead(LEASE_MS)
  await until(() => terms()[0]!.signal.aborted)
  await redis.server.start()
  const last = await until(() => terms().find((lock) => !lock.signal.aborted), { timeoutMs: 20_000 })
  await waitersOf(makeLocksmith(), 'k', 2)
  expect(terms().filter((lock) => !lock.signal.aborted)).toEqual([last])
  controller.abort()
  await Promise.allSettled(calls)
})
