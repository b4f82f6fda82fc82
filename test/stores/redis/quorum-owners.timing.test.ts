/**
 * The lock of an owner on a quorum whose servers are cut off in turn. Each step is a new locksmith. The tests depend on real time, because
 * `close()` waits only 200 ms for a missing vote.
 */

import { expect, test } from 'vitest'
import type { Locksmith } from '../../../src/index.js'
import { getRejection } from '../../support/locksmiths.js'
import { useWorkers } from '../../support/processes/processes.js'
import type { RedisProxy } from '../../support/servers/proxy.js'
import { startQuorumServers } from '../../support/servers/quorum.js'
import { expectWithin } from '../../support/util/expect-within.js'

const CART = { name: 'cart', owner: 'run-1' }
const OWNED = { owner: CART.owner, ttlMs: 600_000 }

const spawnWorker = useWorkers()

type Step<T> = (locksmith: Locksmith, servers: { proxies: RedisProxy[]; nodes: string[] }) => Promise<T>

async function setUp(skip: (reason: string) => never) {
  const quorum = await startQuorumServers(3, skip)
  /** Runs a step that cannot reach one of the servers. */
  async function runStep<T>(unreachable: number | undefined, step: Step<T>): Promise<T> {
    const { proxies, nodes } = await quorum.startProxies()
    await using locksmith = quorum.createLocksmith({ nodes, onWarning() {} })
    await locksmith.using('start', () => {})
    if (unreachable !== undefined) await proxies[unreachable]?.close()
    return await step(locksmith, { proxies, nodes })
  }
  return runStep
}

test('restore() reports an outage while only a server that is down can tell who holds the lock', async ({ skip }) => {
  const runStep = await setUp(skip)
  await runStep(2, (locksmith) => locksmith.acquire('cart', OWNED))
  await runStep(0, async (locksmith) => {
    const calls = [
      locksmith.restore(CART),
      locksmith.tryAcquire('cart', { ...OWNED, idempotent: true }),
      locksmith.restore({ ...CART, owner: 'run-2' }),
    ]
    const errors = await Promise.all(calls.map(getRejection))
    expect(errors.map(({ code }) => code)).toEqual(['LOCK_UNAVAILABLE', 'LOCK_UNAVAILABLE', 'LOCK_LOST'])
  })
})

test('a lookup does not wait for a slow server to tell whether another owner holds the lock', async ({ skip }) => {
  const runStep = await setUp(skip)
  await runStep(2, (locksmith) => locksmith.acquire('cart', { ...OWNED, owner: 'run-0' }))
  await runStep(undefined, async (locksmith, { proxies }) => {
    proxies[0]?.delay({ toClientMs: 3_000 })
    await expectWithin(2_000, () => expect(locksmith.restore(CART)).rejects.toMatchObject({ code: 'LOCK_LOST' }))
    await expect(locksmith.acquire('cart', { ...OWNED, idempotent: true, waitMs: 100 })).rejects.toMatchObject({ code: 'LOCK_TIMEOUT' })
  })
})

test.for(['restore', 'acquire'])('one %s() gives a server its missing vote, with the same token and lease', async (method, { skip }) => {
  const runStep = await setUp(skip)
  const repeat = (locksmith: Locksmith) =>
    method === 'restore' ? locksmith.restore(CART) : locksmith.acquire('cart', { ...OWNED, idempotent: true })
  const { fencingToken } = await runStep(0, async (locksmith) => {
    const lock = await locksmith.acquire('cart', OWNED)
    await lock.extend(3_600_000)
    return lock
  })
  await runStep(undefined, repeat)
  const restored = await runStep(1, (locksmith) => repeat(locksmith).then((lock) => [lock.fencingToken, lock.remainingMs > 3_000_000]))
  expect(restored).toEqual([fencingToken, true])
})

test('close() waits for the missing vote of a server that responds after the majority', async ({ skip }) => {
  const runStep = await setUp(skip)
  const { fencingToken } = await runStep(0, (locksmith) => locksmith.acquire('cart', OWNED))
  await runStep(undefined, async (locksmith, { proxies }) => {
    proxies[0]?.delay({ toClientMs: 20 })
    await locksmith.restore(CART)
    // The vote needs a reply from another server, which now arrives after close() has unsubscribed.
    for (const proxy of proxies) proxy.delay({ toClientMs: 20 })
  })
  expect(await runStep(1, (locksmith) => locksmith.restore(CART))).toMatchObject({ fencingToken })
})

test('close() keeps the process alive while another holder has the missing vote', async ({ skip }) => {
  const runStep = await setUp(skip)
  // Only the first server still has the lock of an earlier run.
  await runStep(2, (locksmith) => locksmith.acquire('cart', { ...OWNED, owner: 'run-0' }))
  await runStep(0, (locksmith) => locksmith.forceRelease('cart'))
  await runStep(0, (locksmith) => locksmith.acquire('cart', OWNED))
  await runStep(undefined, async (_, { nodes }) => {
    const env = { LOCKSMITH: JSON.stringify({ nodes }), SCENARIO: 'restores and closes' }
    const worker = spawnWorker('exit-scenarios.cjs', {}, { env })
    await worker.next('closed')
    expect(await worker.exited).toEqual({ code: 0, signal: null })
  })
})

test('overlapping idempotent attempts get one hold', async ({ skip }) => {
  const runStep = await setUp(skip)
  await runStep(undefined, async () => {})
  const locks = await Promise.all(
    [1, 2, 3].map(() => runStep(undefined, (locksmith) => locksmith.acquire('cart', { ...OWNED, idempotent: true }))),
  )
  expect(new Set(locks.map(({ fencingToken }) => fencingToken)).size).toBe(1)
})
