import { expect, test } from 'vitest'
import type { Locksmith } from '../../src/index.js'
import { createRateLimiter } from '../../src/rate-limit/index.js'
import { TcpProxy } from '../support/servers/tcp-proxy.js'
import { describeEachStore } from '../support/stores.js'

/** Counts the round trips of each public operation at two sizes. Requests that are sent one by one delay every renewal of their process. */

type Operation = (locksmith: Locksmith, name: string) => Promise<unknown>
type Workload = (locksmith: Locksmith, names: string[]) => Promise<unknown>

/** Of a burst of 100 calls. A few batches may precede a renewal, but not a request for each call. */
const MAX_REQUESTS_AHEAD = 30
const OWNED = { owner: 'run', ttlMs: 600_000 }
const IDEMPOTENT = { ...OWNED, idempotent: true }
const work = () => 1
const hold: Operation = (locksmith, name) => locksmith.acquire(name, OWNED)
const runJob: Operation = (locksmith, name) => locksmith.once(name, { keepMs: 600_000 }, work)
function schedule(everyMs: number): Operation {
  return (locksmith, name) => locksmith.once(name, { everyMs }, work)
}
const limit = (locksmith: Locksmith, name: string, quota = {}) =>
  createRateLimiter(locksmith, name, { windowMs: 600_000, maxCalls: 1, ...quota })
const useQuota: Operation = (locksmith, name) => limit(locksmith, name).using(work)
const fails = (promise: Promise<unknown>, code: RegExp) => expect(promise).rejects.toMatchObject({ code: expect.stringMatching(code) })
const atOnce =
  (operation?: Operation): Workload =>
  (locksmith, names) =>
    Promise.all(names.map((name) => operation?.(locksmith, name)))

/** Concurrent calls on separate names, and what another process has done with each name before. */
const CALLS: Record<string, [Operation, Operation?]> = {
  'using()': [(locksmith, name) => locksmith.using(name, work)],
  'tryAcquire() of a busy lock': [(locksmith, name) => locksmith.tryAcquire(name), hold],
  // On a slow machine, the timeout can precede the store's reply.
  'acquire() that times out': [(locksmith, name) => fails(locksmith.acquire(name, { waitMs: 100 }), /LOCK_(TIMEOUT|UNAVAILABLE)/), hold],
  'idempotent acquire()': [(locksmith, name) => locksmith.acquire(name, IDEMPOTENT)],
  'restore()': [(locksmith, name) => locksmith.restore({ name, owner: 'run' }), hold],
  'restore() of a lost lock': [(locksmith, name) => fails(locksmith.restore({ name, owner: 'run' }), /LOCK_LOST/)],
  'restore() of a serialized lock': [async (locksmith, name) => locksmith.restore((await locksmith.acquire(name)).serialize())],
  'extend()': [async (locksmith, name) => (await locksmith.acquire(name)).extend(600_000)],
  'downgrade()': [async (locksmith, name) => (await locksmith.acquire(name)).downgrade()],
  'once()': [runJob],
  'once() with a cached result': [runJob, runJob],
  'a skipped job': [schedule(600_000), schedule(600_000)],
  'a job whose interval was shortened': [schedule(60_000), schedule(600_000)],
  'forget()': [(locksmith, name) => locksmith.forget(name), runJob],
  'query()': [(locksmith, name) => locksmith.query({ name }), hold],
  'query() of all locks': [(locksmith) => locksmith.query()],
  'forceRelease()': [(locksmith, name) => locksmith.forceRelease(name), hold],
  'a limiter with one quota': [useQuota],
  'a limiter with two quotas': [
    (locksmith, name) => limit(locksmith, name, { maxWeight: 9 }).using({ weight: 5, actualWeight: work }, work),
  ],
  'a limiter that refuses': [(locksmith, name) => limit(locksmith, name).tryUsing(work), useQuota],
  "a limiter's status()": [(locksmith, name) => limit(locksmith, name).status(), useQuota],
  "a limiter's pause()": [(locksmith, name) => limit(locksmith, name).pause(60_000)],
}

interface Row {
  readonly title: string
  readonly size: number
  /** The most round trips that each further call, name or step may add. */
  readonly maxCost: number
  readonly run: Workload
  readonly prepare?: Workload
}

const BURSTS: Row[] = [
  ...Object.entries(CALLS).map(([title, [run, prepare]]) => ({
    title: `calls of ${title}`,
    size: 10,
    maxCost: 0.5,
    run: atOnce(run),
    prepare: atOnce(prepare),
  })),
  // Different scans cannot share a request, so they take turns with renewals.
  { title: 'calls of query() with a prefix', size: 10, maxCost: 1.5, run: atOnce((locksmith, prefix) => locksmith.query({ prefix })) },
]

const SEQUENCES: Row[] = [
  // Names are acquired in order, which prevents deadlocks.
  { title: 'names of using()', size: 4, maxCost: 1.9, run: (locksmith, names) => locksmith.using(names, work) },
  { title: 'names of an idempotent acquire()', size: 4, maxCost: 3.9, run: (locksmith, names) => locksmith.acquire(names, IDEMPOTENT) },
  {
    title: 'steps of a run',
    size: 4,
    maxCost: 4.9,
    prepare: (locksmith, [name = '']) => hold(locksmith, name),
    async run(locksmith, names) {
      for (const _ of names) await locksmith.restore({ name: names[0] as string, owner: 'run' })
    },
  },
]

describeEachStore(
  (store) => {
    async function setUp({ run, prepare }: Row, size: number) {
      const names = Array.from({ length: size }, store.uniqueName)
      const other = store.create()
      await prepare?.(other, names)
      await other.close()
      const url = new URL(store.url)
      const proxy = await TcpProxy.start(Number(url.port))
      url.port = `${proxy.port}`
      if (url.protocol === 'mongodb:') url.search = 'directConnection=true'
      const locksmith = store.create({ url: url.href })
      const unrelated = await locksmith.acquire(store.uniqueName())
      return { proxy, locksmith, unrelated, start: () => run(locksmith, names) }
    }

    async function countRoundTrips(row: Row, size: number): Promise<number> {
      const { proxy, locksmith, unrelated, start } = await setUp(row, size)
      await using _ = locksmith
      const before = proxy.roundTripCount
      await start()
      // The release also waits for the requests that the workload has left behind.
      await unrelated.release()
      return proxy.roundTripCount - before
    }

    for (const row of BURSTS) {
      // In MongoDB's pool, requests that are not shared can overtake a renewal without delaying it.
      if (store.name.startsWith('mongodb') && row.maxCost >= 1) continue
      test(`${row.title} put at most ${MAX_REQUESTS_AHEAD} requests ahead of a renewal`, async () => {
        const { proxy, unrelated, start } = await setUp(row, 10 * row.size)
        let isRunning = true
        let ttlMs = 60_000
        const renew = async () => {
          const before = proxy.roundTripCount
          await unrelated.extend((ttlMs += 1_000))
          expect(proxy.roundTripCount - before).toBeLessThanOrEqual(MAX_REQUESTS_AHEAD)
        }
        // One renewal follows another, so that one is behind each phase of the burst, and the last behind its background requests.
        const keepRenewing = async () => {
          while (isRunning) await renew()
          await renew()
        }
        await Promise.all([start().finally(() => (isRunning = false)), keepRenewing()])
      })
    }

    for (const row of [...BURSTS, ...SEQUENCES]) {
      test(`${row.title} cost at most ${row.maxCost} round trips each`, async () => {
        const [few, many] = [await countRoundTrips(row, row.size), await countRoundTrips(row, 10 * row.size)]
        expect((many - few) / (9 * row.size)).toBeLessThanOrEqual(row.maxCost)
      })
    }
  },
  ['network'],
)
