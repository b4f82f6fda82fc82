/** What processes of a released version and of this one owe each other during a rolling deploy, wherever their locks are. */

import { createRequire } from 'node:module'
import { isDeepStrictEqual } from 'node:util'
import { afterAll, afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { createLocksmith, type LockInfo, type Locksmith, type LocksmithOptions } from '../../src/index.js'
import { Tail } from './file/tail.js'
import { checkIntervals } from './histories/history.js'
import type { Observer } from './observer.js'
import { cycle, expectNoTrouble, queueUp, tempFile } from './processes/contention.js'
import { type LockWorker, type Recipe, type RemoteLock, type RemoteRequest, spawnLockWorker } from './processes/lock-worker.js'
import { stopPolling } from './processes/polling.js'
import { killWorkers } from './processes/processes.js'
import { moduleOf, type Released } from './released.js'
import { settles } from './util/settles.js'
import { until } from './util/until.js'

/** Who contend have done so when the lock has gone from one version to the other as often. */
const TURNS = 40

/** One of the versions. */
export interface Side {
  /** A process of it, for all tests of the suite. */
  readonly worker: LockWorker
  /** Starts another one. */
  spawn(): Promise<LockWorker>
  /** Makes a locksmith of it in the process of the test, which is closed after the test. */
  make(options?: LocksmithOptions): Locksmith
}

export interface Sides {
  readonly older: Side
  readonly newer: Side
}

/**
 * Both versions, in one place.
 *
 * @param place has the address; it is not looked at before the first test, which is skipped where no such place can be
 */
export function useSides(release: Released, place: { readonly url: string }): () => Sides {
  let sides: Promise<Sides> | undefined
  const open: Locksmith[] = []
  const start = async (create: typeof createLocksmith, module?: string): Promise<Side> => {
    const spawn = () => spawnLockWorker({ locksmith: { url: place.url }, ...(module !== undefined && { module }) })
    const make = (options: LocksmithOptions = {}) => {
      const locksmith = create({ url: place.url, ...options })
      open.push(locksmith)
      return locksmith
    }
    return { worker: await spawn(), spawn, make }
  }
  let found: Sides | undefined
  beforeEach(async () => {
    const module = moduleOf(release)
    sides ??= Promise.all([start(createRequire(import.meta.url)(module).createLocksmith, module), start(createLocksmith)]).then(
      ([older, newer]) => ({ older, newer }),
    )
    found = await sides
  })
  afterEach(async () => void (await Promise.all(open.splice(0).map((locksmith) => locksmith.close()))))
  afterAll(killWorkers)
  return () => found as Sides
}

/** Who comes first in a test, and who second. */
const ORDERS: readonly (readonly [string, (sides: Sides) => readonly [Side, Side]])[] = [
  ['the older', ({ older, newer }) => [older, newer]],
  ['this one', ({ older, newer }) => [newer, older]],
]

const RECIPES: [string, Recipe, Recipe][] = [
  ['a mutex', { kind: 'mutex' }, { kind: 'mutex' }],
  ['a semaphore', { kind: 'semaphore', limit: 2, permits: 2 }, { kind: 'semaphore', limit: 2 }],
  ['a reader to a writer', { kind: 'read' }, { kind: 'write' }],
  ['a writer to a reader', { kind: 'write' }, { kind: 'read' }],
]

/** What any two versions do with each other's locks. */
export function testHandOver(sides: () => Sides, observer: Observer): void {
  describe.each(ORDERS)('%s first', (_first, inOrder) => {
    test.each(RECIPES)('hand over %s by a push', async (_what, recipe, other) => {
      const [{ worker: holder }, { worker: waiter }] = inOrder(sides())
      await stopPolling(waiter)
      const held = await holder.acquire({ name: 'n', recipe })
      const waiting = waiter.acquire({ name: 'n', recipe: other })
      await observer.queued('n', 1)
      await holder.release(held.handle)
      const next = await settles(waiting)
      expect(next.fencingToken).toBeGreaterThan(held.fencingToken)
      expect(await waiter.release(next.handle)).toMatchObject({ released: true })
    })

    test('take over locks that the other gives on as text, and release them by force', async () => {
      const [{ worker: first }, { worker: second }] = inOrder(sides())
      const held = await first.acquire({ name: ['x', 'y'], options: { maxHoldMs: 60_000, minHoldMs: 10 } })
      const restored = await second.restore(await first.serialize(held.handle))
      expect(restored).toMatchObject({ names: ['x', 'y'], state: 'held', fencingToken: held.fencingToken })
      await second.extend(restored.handle)
      expect(await second.release(restored.handle)).toMatchObject({ released: true })

      const taken = await first.acquire({ name: 'taken', options: { ttlMs: 1_000 } })
      const waiting = first.acquire({ name: 'taken' })
      await observer.queued('taken', 1)
      expect(await second.forceRelease('taken')).toBe(1)
      expect((await first.lost(taken.handle)).error.code).toBe('LOCK_LOST')
      await first.release((await waiting).handle)
    })
  })
}

/** What they do besides since all stores do the same. */
export function testTogether(sides: () => Sides, observer: Observer): void {
  test('a waiter of either version gets a result of this one that exceeds 1 MiB only with its types', async () => {
    const { older, newer } = sides()
    const value = Array.from({ length: 20_000 }, (_, id) => ({ id, at: new Date(id * 1_234_567) }))
    for (const side of [older, newer]) {
      const [, waited] = await runBeside(observer, newer.make(), side.make(), async () => value)
      expect(isDeepStrictEqual(waited, { value })).toBe(true)
    }
  })

  test('this one frees one of two holders, of either version, and the other keeps its permit', async () => {
    const { older, newer } = sides()
    const locksmith = newer.make()
    const claim: RemoteRequest = { name: 'permit', recipe: { kind: 'semaphore', limit: 2 } }
    for (const [hangs, works] of [
      [older.worker, newer.worker],
      [newer.worker, older.worker],
    ] as const) {
      const [lost, kept] = [await hangs.acquire(claim), await works.acquire(claim)]
      const { held } = await locksmith.query({ name: 'permit' })
      const holder = held.find(({ pid }) => pid === hangs.process.pid)
      expect(await locksmith.forceRelease('permit', holder)).toBe(1)
      expect((await hangs.lost(lost.handle)).error.code).toBe('LOCK_LOST')
      expect(await works.release(kept.handle)).toMatchObject({ released: true })
    }
  })

  describe.each(ORDERS)('%s first', (_first, inOrder) => {
    test('see the same holders and waiters', async () => {
      const [{ worker: first }, { worker: second }] = inOrder(sides())
      const held = await first.acquire({ name: 'seen', recipe: { kind: 'read' }, options: { metadata: { job: '7' } } })
      const waiting = second.acquire({ name: 'seen', recipe: { kind: 'write' }, options: { metadata: { job: '8' } } })
      await observer.queued('seen', 1)
      const [older, newer] = [await sides().older.worker.query({ name: 'seen' }), await sides().newer.worker.query({ name: 'seen' })]
      expect(older.held.map(lasting)).toMatchObject([{ pid: first.process.pid, mode: 'shared', metadata: { job: '7' } }])
      expect(older.pending.map(lasting)).toMatchObject([{ pid: second.process.pid, mode: 'exclusive', metadata: { job: '8' } }])
      expect([newer.held.map(lasting), newer.pending.map(lasting)]).toMatchObject([older.held.map(lasting), older.pending.map(lasting)])
      await first.release(held.handle)
      await second.release((await waiting).handle)
    })

    test('have one queue: by priority, then by arrival', async () => {
      const [first, second] = inOrder(sides())
      const held = await first.worker.acquire({ name: 'queue' })
      const served: string[] = []
      const claims: Promise<unknown>[] = []
      for (const [side, priority, what] of [
        [first, 0, 'third'],
        [second, 0, 'fourth'],
        [second, 1, 'first'],
        [first, 1, 'second'],
      ] as const) {
        claims.push(side.make().using('queue', { priority }, () => served.push(what)))
        await observer.queued('queue', claims.length)
      }
      await first.worker.release(held.handle)
      await Promise.all(claims)
      expect(served).toEqual(['first', 'second', 'third', 'fourth'])
    })

    test('share the permits of a semaphore, also while its limit changes', async () => {
      const [{ worker: first }, { worker: second }] = inOrder(sides())
      const [two, four] = [2, 4].map((limit) => ({ name: 'permits', recipe: { kind: 'semaphore', limit } as const })) as [
        RemoteRequest,
        RemoteRequest,
      ]
      const inside = [await first.acquire(two), await first.acquire(two)]
      expect(await second.tryAcquire(two)).toBeNull()
      const others = [await second.acquire(four), await second.acquire(four)] as [RemoteLock, RemoteLock]
      expect(await second.tryAcquire(four)).toBeNull()
      const waiting = second.acquire(two)
      await observer.queued('permits', 1)
      for (const { handle } of inside) await first.release(handle)
      expect((await observer.look('permits')).pending, 'two of the larger limit are inside').toHaveLength(1)
      await second.release(others[0].handle)
      for (const { handle } of [await waiting, others[1]]) await second.release(handle)
    })

    test('have equal results and errors of once, and can forget them', async () => {
      const [first, second] = inOrder(sides()).map((side) => side.make()) as [Locksmith, Locksmith]
      const result = { at: new Date(5), ids: new Set([1n]), left: undefined }
      expect(await runBeside(observer, first, second, async () => result)).toEqual([{ value: result }, { value: result }])
      const missing = Object.assign(new Error('no such page'), { code: 'E_PAGE', status: 404 })
      const [failed, told] = await runBeside(observer, first, second, () => Promise.reject(missing))
      expect(failed).toEqual({ error: missing })
      expect(told).toMatchObject({ error: { code: 'LOCK_ONCE_FAILED', cause: { message: missing.message, code: 'E_PAGE', status: 404 } } })

      await first.once('kept', { keepMs: 60_000 }, () => 'old')
      expect(await second.forget('kept', 'another')).toBe(false)
      expect(await second.once('kept', () => 'never')).toBe('old')
      expect(await second.forget('kept', 'old')).toBe(true)
      expect(await first.once('kept', () => 'new')).toBe('new')
    })

    test('let in readers behind a writer that becomes one, and are told who stole a lock', async () => {
      const [{ worker }, other] = inOrder(sides())
      const locksmith = other.make()
      const writer = await locksmith.acquire('page')
      const reading = worker.acquire({ name: 'page', recipe: { kind: 'read' } })
      await observer.queued('page', 1)
      await writer.downgrade()
      await worker.release((await reading).handle)
      await writer.release()

      const held = await worker.acquire({ name: 'loot' })
      await locksmith.locks.request('loot', { steal: true }, async () => {
        expect((await worker.lost(held.handle)).error.code).toBe('LOCK_LOST')
        expect(await worker.tryAcquire({ name: 'loot' })).toBeNull()
      })
      await worker.release((await worker.acquire({ name: 'loot' })).handle)
    })
  })
}

/**
 * All processes of one version have ended before the first of the other begins: an update, or the way back.
 *
 * @param makePlace resolves to the address of a place where nobody has locked yet
 */
export function testAtRest(sides: () => Sides, makePlace: () => Promise<string>): void {
  test.each(ORDERS)('%s first: what it has left is there for the other', async (_first, inOrder) => {
    const [first, second] = inOrder(sides())
    const url = await makePlace()
    const before = first.make({ url })
    const given = await before.acquire('given', { ttlMs: 60_000 })
    const text = given.serialize()
    const { fencingToken } = await before.using('k', async (lock) => lock)
    await before.once('result', { keepMs: 60_000 }, () => 'kept')
    await before.close()

    const after = second.make({ url })
    expect(await after.query()).toMatchObject({ held: [{ name: 'given', fencingToken: given.fencingToken }], pending: [] })
    expect(await after.tryAcquire('given')).toBeNull()
    const restored = await after.restore(text)
    expect(await restored.release()).toEqual({ released: true })
    expect((await after.acquire('k')).fencingToken).toBeGreaterThan(fencingToken)
    expect(await after.once('result', () => 'never')).toBe('kept')
  })
}

const CONTENDED: [string, (older: boolean) => Recipe, number][] = [
  ['a mutex', () => ({ kind: 'mutex' }), 1],
  ['a semaphore', () => ({ kind: 'semaphore', limit: 2 }), 2],
  ['a read-write lock', (older) => ({ kind: older ? 'read' : 'write' }), Number.POSITIVE_INFINITY],
]
/** Where a limit changes in the deploy. */
const OF_TWO_LIMITS: typeof CONTENDED = [['a semaphore with two limits', (older) => ({ kind: 'semaphore', limit: older ? 2 : 4 }), 4]]

/** @param canChangeLimit the older one lets claims with another limit wait */
export function testContention(
  sides: () => Sides,
  observer: Observer,
  canChangeLimit: boolean,
  expectClean = async (): Promise<void> => {},
): void {
  const contended = canChangeLimit ? [...CONTENDED, ...OF_TWO_LIMITS] : CONTENDED
  test.each(contended)('they contend for %s, and nobody is inside who must not be', async (_what, recipeOf, limit) => {
    const { older, newer } = sides()
    const workers = [older.worker, newer.worker]
    const witnessFile = tempFile('witness')
    const tail = new Tail(witnessFile)
    onTestFinished(() => tail.close())
    const job = { names: ['n'], claims: 4, forMs: 600_000, thinkMs: 1, witnessFile }
    const reports = cycle(workers, (i) => ({ ...job, recipe: recipeOf(i === 0) }))
    const turns = () => {
      tail.read()
      const pids = tail.records.filter(({ kind }) => kind === 'in').map(({ holder }) => holder.split('.')[0])
      return pids.filter((pid, i) => i > 0 && pid !== pids[i - 1]).length
    }
    await until(() => turns() >= TURNS, { what: 'they take turns', timeoutMs: 30_000, everyMs: 50 })
    await Promise.all(workers.map((worker) => worker.stopCycles()))
    expectNoTrouble(await reports)
    tail.read()
    expect(checkIntervals(tail.records, limit).violations).toEqual([])
    // Aborted claims are withdrawn in the background. A reader that is left would be in conflict with the semaphore of the next test.
    await observer.unused('n')
    await expectClean()
  })
}

/** @param detectsDeath whether the store notices the end of a process; otherwise its lease has to expire */
export function testDeath(sides: () => Sides, observer: Observer, detectsDeath: boolean): void {
  test.each(ORDERS)('%s is killed, as holder and as waiter: the other has the lock', async (_first, inOrder) => {
    const [first, { worker: heir }] = inOrder(sides())
    const [holder, waiter] = (await Promise.all([first.spawn(), first.spawn()])) as [LockWorker, LockWorker]
    if (detectsDeath) await stopPolling(heir)
    const claim = { name: 'k', options: { ttlMs: detectsDeath ? 600_000 : 2_000 } }
    const { fencingToken } = await holder.acquire(claim)
    const [, next] = await queueUp(
      observer,
      'k',
      [waiter, heir].map((worker) => ({ worker, options: claim.options })),
    )
    await Promise.all([holder.process.kill(), waiter.process.kill()])
    const lock = await settles(next as Promise<RemoteLock>)
    expect(lock.fencingToken).toBeGreaterThan(fencingToken)
    await heir.release(lock.handle)
  })
}

type Settled = { value: unknown } | { error: unknown }

/** Runs `work` in the one while the other asks for it. Resolves to what both get. */
async function runBeside(observer: Observer, one: Locksmith, other: Locksmith, work: () => Promise<unknown>): Promise<Settled[]> {
  let begin = () => {}
  const gate = new Promise<void>((resolve) => {
    begin = resolve
  })
  const running = settled(one.once('beside', () => gate.then(work)))
  await observer.heldBy('beside', process.pid)
  const asking = settled(other.once('beside', () => 'never'))
  await observer.queued('beside', 1)
  begin()
  return Promise.all([running, asking])
}

function settled(promise: Promise<unknown>): Promise<Settled> {
  return promise.then(
    (value) => ({ value }),
    (error) => ({ error }),
  )
}

/** What does not change from one moment to the next. */
function lasting({ heldMs: _, expiresInMs: __, waitingMs: ___, ...info }: LockInfo): Partial<LockInfo> {
  return info
}
