/** Seeded random programs that compete for one lock on a `TestStore`. They take the package as an argument, so that versions can be compared. */

import type * as Core from '../../../src/index.js'
import type { LockStore } from '../../../src/store/store.js'
import type * as Testing from '../../../src/testing/index.js'
import { Random } from '../util/random.mjs'

export type Package = Pick<typeof Core, 'createLocksmith'> & Pick<typeof Testing, 'FakeClock' | 'TestStore'>

export interface Conditions {
  readonly hasNotifications: boolean
  readonly roundTripMs: number
}

/** A read or write lock, or a number of permits. */
type Share = 'read' | 'write' | number

export interface Request {
  readonly calledAtMs: number
  readonly processIndex: number
  readonly share: Share
  readonly options: { readonly ttlMs: number; readonly priority: number; readonly waitMs?: number }
  readonly holdMs: number
  /** Whether the request is made in the callback of another lock, and whether that lock has a waiter. */
  readonly outerLock: 'none' | 'uncontended' | 'contended'
}

export interface Start {
  readonly request: Request
  readonly atMs: number
}

const LIMIT = 3
const MAX_DURATION_MS = 300_000

class Run {
  readonly clock: Testing.FakeClock
  readonly locksmiths: readonly Core.Locksmith[]
  private readonly calls: Promise<unknown>[] = []
  private runningCount = 0

  constructor({ createLocksmith, FakeClock, TestStore }: Package, { hasNotifications, roundTripMs }: Conditions) {
    this.clock = new FakeClock(0)
    const store = new TestStore({ clock: this.clock })
    if (!hasNotifications) dropNotifications(store)
    if (roundTripMs > 0) this.delayRequests(store, roundTripMs)
    this.locksmiths = [0, 1].map(() => createLocksmith({ store, onWarning() {} }))
  }

  sleep(durationMs: number): Promise<void> {
    return new Promise((resolve) => void this.clock.after(durationMs, resolve))
  }

  /** Makes a call at a given time. It may time out, and any other error fails the run. */
  schedule(atMs: number, call: () => Promise<unknown>): void {
    this.runningCount += 1
    const done = this.sleep(atMs - this.clock.now())
      .then(call)
      .catch((error) => (error.code === 'LOCK_TIMEOUT' ? undefined : Promise.reject(error)))
    this.calls.push(done)
    void Promise.allSettled([done]).then(() => (this.runningCount -= 1))
  }

  use(processIndex: number, name: string, share: Share, options: Partial<Request['options']>, job: () => unknown): Promise<unknown> {
    const locksmith = this.locksmiths[processIndex] as Core.Locksmith
    if (typeof share === 'number') return locksmith.semaphore(name, LIMIT).using({ ...options, permits: share }, job)
    return locksmith.readWriteLock(name)[share].using(options, job)
  }

  async finish(): Promise<void> {
    while (this.runningCount > 0 && this.clock.now() < MAX_DURATION_MS) await this.clock.advance(5_000)
    const hangs = this.runningCount > 0
    await Promise.all([...this.locksmiths.map((locksmith) => locksmith.close()), this.clock.advance(5_000)])
    if (hangs) throw new Error('the program hangs')
    await Promise.all(this.calls)
  }

  private delayRequests(store: LockStore, roundTripMs: number): void {
    for (const method of ['acquire', 'release', 'query'] as const) {
      const send = store[method].bind(store) as (...args: unknown[]) => Promise<never>
      store[method] = async (...args: unknown[]) => {
        await this.sleep(roundTripMs / 2)
        const reply = await send(...args)
        await this.sleep(roundTripMs / 2)
        return reply
      }
    }
  }
}

function dropNotifications(store: Testing.TestStore): void {
  const listen = store.listen.bind(store)
  const ignore = () => {}
  store.listen = (session, listener) =>
    listen(session, {
      granted: ignore,
      changed: ignore,
      othersWait: ignore,
      restored: () => listener.restored(),
      disconnected: ignore,
      warning: ignore,
    })
}

/** Returns up to 12 requests of one or two processes for a mutex, a read-write lock or a semaphore, in the order of their calls. */
export function createRequests(seed: number): Request[] {
  const random = new Random(seed)
  const shares = random.pick<Share[]>([['write'], ['read', 'write'], [1, 1, 1, 2]])
  const processIndexes = random.pick([[0], [0, 1], [0, 0, 1]])
  const priorities = random.pick([[0], [0, 0, 0, 1]])
  const timeouts = random.pick([[{}], [{}, {}, {}, { waitMs: 2_500 }]])

  let calledAtMs = 0
  return Array.from({ length: random.intInRange([4, 12]) }, () => {
    // The gaps exceed the time that it takes to acquire an outer lock.
    calledAtMs += random.pick([53, 101, 409, 1_303])
    return {
      calledAtMs,
      processIndex: random.pick(processIndexes),
      share: random.pick(shares),
      // A lock is not handed off between different leases, nor after a hold of over five seconds.
      options: { ttlMs: random.pick([30_000, 30_000, 20_000]), priority: random.pick(priorities), ...random.pick(timeouts) },
      holdMs: random.pick([0, 20, 300, 1_700, 3_100, 6_000]),
      outerLock: random.pick(['none', 'none', 'none', 'uncontended', 'contended'] as const),
    }
  })
}

/** Resolves to the starts of the requests' callbacks, in their order. */
export async function runRequests(halocksmith: Package, requests: readonly Request[], conditions: Conditions): Promise<Start[]> {
  const run = new Run(halocksmith, conditions)
  const starts: Start[] = []
  for (const [index, request] of requests.entries()) {
    const { calledAtMs, processIndex, share, options, holdMs, outerLock } = request
    const job = () => {
      starts.push({ request, atMs: run.clock.now() })
      return run.sleep(holdMs)
    }
    const call = () => run.use(processIndex, 'shared', share, options, job)
    const nest = (inner: () => unknown) => run.use(processIndex, `outer:${index}`, 'write', {}, inner)

    run.schedule(calledAtMs, outerLock === 'none' ? call : () => nest(call))
    if (outerLock === 'contended') run.schedule(calledAtMs + 1, () => nest(() => {}))
  }
  await run.finish()
  return starts
}

/** Returns the requests that started before an earlier one of their process with at least their priority. */
export function findOvertakers(starts: readonly Start[]): Request[] {
  const overtakes = ({ request, atMs }: Start, other: Start) => {
    const isOtherAhead = other.request.calledAtMs < request.calledAtMs && other.request.options.priority >= request.options.priority
    return other.request.processIndex === request.processIndex && isOtherAhead && atMs < other.atMs
  }
  return starts.filter((start) => starts.some((other) => overtakes(start, other))).map(({ request }) => request)
}

/**
 * Runs a deadlock: one callback holds a part of `shared` and waits for `outer`, whose holder waits for all of `shared`. That request is behind
 * others of its process, which also keeps acquiring and releasing `shared` with a higher priority.
 *
 * @returns for each `LOCK_DEADLOCK`, the time since the cycle was complete
 */
export async function runDeadlock(halocksmith: Package, seed: number, conditions: Conditions): Promise<number[]> {
  const random = new Random(seed)
  const run = new Run(halocksmith, conditions)
  const [part, whole] = random.pick<[Share, Share]>([
    ['read', 'write'],
    [1, LIMIT],
  ])
  const busyProcess = random.pick([0, 1, 1])
  const [outerAtMs, sharedAtMs] = [random.intInRange([500, 4_000]), random.intInRange([500, 4_000])]
  const completeAtMs = Math.max(outerAtMs, sharedAtMs)

  const delaysMs: number[] = []
  const requestAt = async (atMs: number, call: () => Promise<unknown>) => {
    await run.sleep(atMs - run.clock.now())
    await call().catch((error) => {
      if (error.code !== 'LOCK_DEADLOCK') throw error
      delaysMs.push(run.clock.now() - completeAtMs)
    })
  }
  const awaitOuter = () => requestAt(outerAtMs, () => run.use(0, 'outer', 'write', {}, () => {}))
  const awaitShared = () => requestAt(sharedAtMs, () => run.use(busyProcess, 'shared', whole, {}, () => {}))
  run.schedule(0, () => run.use(0, 'shared', part, {}, awaitOuter))
  run.schedule(0, () => run.use(busyProcess, 'outer', 'write', {}, awaitShared))

  for (let count = random.intInRange([1, 3]); count > 0; count--) {
    run.schedule(random.intInRange([100, 400]), () => run.use(busyProcess, 'shared', whole, {}, () => {}))
  }
  const intervalMs = random.pick([100, 250, 700])
  run.schedule(random.intInRange([100, 1_000]), async () => {
    while (delaysMs.length === 0) {
      await run.use(busyProcess, 'shared', part, { priority: 1 }, () => run.sleep(20))
      await run.sleep(intervalMs)
    }
  })
  await run.finish()
  return delaysMs
}
