import { expect, test } from 'vitest'
import { createLocksmith, type Locksmith, type LocksmithOptions } from '../../../src/index.js'
import { waitForWaiters } from '../../support/locksmiths.js'
import { useWorkers } from '../../support/processes/processes.js'
import { startQuorumServers } from '../../support/servers/quorum.js'
import { describeEachStore } from '../../support/stores.js'

/** Two processes acquire the same two locks in opposite order: one fails with LOCK_DEADLOCK, and the other acquires both. */

const spawnWorker = useWorkers()

async function expectOneVictim(backend: LocksmithOptions): Promise<void> {
  const orders = [
    { outer: 'a', inner: 'b' },
    { outer: 'b', inner: 'a' },
  ]
  const workers = orders.map((order) => spawnWorker('both-locks.mjs', { place: backend, ...order }))
  await Promise.all(workers.map((worker) => worker.next('holds')))
  for (const worker of workers) worker.send({ type: 'go' })
  const results = await Promise.all(workers.map((worker) => worker.next('outcome', 40_000)))
  const victim = results.findIndex(({ value }) => value === 'LOCK_DEADLOCK')
  const [{ outer, inner }, other] = [orders[victim] as (typeof orders)[0], workers[1 - victim]]
  expect(results[1 - victim], JSON.stringify(backend)).toMatchObject({ value: 'has both' })
  expect(results[victim]?.cycle, JSON.stringify(backend)).toEqual([
    { name: inner, pid: other?.pid },
    { name: outer, pid: workers[victim]?.pid },
  ])
  expect(results[victim]?.message).toContain(`"${inner}" is held by process ${other?.pid} on `)
}

/** A reader of `config` waits for `cache`, whose holder asks to read `config` behind a waiting writer. */
async function expectOneVictimBehindWriter(backend: LocksmithOptions): Promise<void> {
  const locksmiths = [1, 2, 3].map(() => createLocksmith(backend))
  const [reader, writer, other] = locksmiths as [Locksmith, Locksmith, Locksmith]
  const config = (locksmith: Locksmith) => locksmith.readWriteLock('config')
  const calls: Promise<unknown>[] = []
  const start = (call: Promise<unknown>) => calls[calls.push(call.catch((error) => error.code)) - 1]
  const queueBehindWriter = async (onHeld: () => void) => {
    onHeld()
    await waitForWaiters(other, 'config')
    return config(other).read.using(() => 'done')
  }
  try {
    await start(
      config(reader).read.using(async () => {
        await new Promise<void>((resolve) => start(other.using('cache', () => queueBehindWriter(resolve))))
        start(config(writer).write.using(() => 'done'))
        return reader.using('cache', () => 'done')
      }),
    )
    expect((await Promise.all(calls)).sort(), JSON.stringify(backend)).toEqual(['LOCK_DEADLOCK', 'done', 'done'])
  } finally {
    await Promise.all(locksmiths.map((locksmith) => locksmith.close()))
  }
}

/** A run holds `stock` and requests it again with `cart`, which another run has got while it waits for `stock`. */
async function expectOneIdempotentVictim(backend: LocksmithOptions): Promise<void> {
  // Detection takes about as long as the warning about a slow wait.
  await using first = createLocksmith({ ...backend, onWarning() {} })
  await using second = createLocksmith({ ...backend, onWarning() {} })
  const step = { owner: 'run-1', ttlMs: 600_000, idempotent: true }
  const stock = await first.acquire('stock', step)
  const earlier = second.acquire(['cart', 'stock'], { ...step, owner: 'run-2' })
  await waitForWaiters(first, 'stock')
  const cycle = [
    { name: 'cart', owner: 'run-2' },
    { name: 'stock', owner: 'run-1' },
  ]
  await expect(first.acquire(['cart', 'stock'], step)).rejects.toMatchObject({ code: 'LOCK_DEADLOCK', cycle })
  expect(await stock.release()).toEqual({ released: true })
  expect(await (await earlier).release()).toEqual({ released: true })
}

// Confirming a deadlock takes seconds, so all kinds are tested concurrently.
const expectVictims = (options: LocksmithOptions) =>
  Promise.all([expectOneVictim(options), expectOneVictimBehindWriter(options), expectOneIdempotentVictim(options)])

describeEachStore(
  (store) => {
    test('detects a deadlock', () => expectVictims(store.getOptions()))

    if (store.redis)
      test('detects a deadlock on a quorum', async ({ skip }) => expectVictims({ nodes: (await startQuorumServers(3, skip)).nodes }))
  },
  ['machine', 'network'],
)
