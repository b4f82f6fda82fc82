import { expect, test } from 'vitest'
import type { LocksmithOptions } from '../../../src/index.js'
import { tempFolder } from '../../support/file/sqlite.js'
import { useWorkers } from '../../support/processes/processes.js'
import { startIndependents } from '../../support/servers/independents.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { useRedis } from '../../support/servers/redis.js'

/** Two processes take the same two locks, each in another order: one of them gives up, and the other has both. */

const spawnWorker = useWorkers()

async function expectOneToGoOn(place: LocksmithOptions): Promise<void> {
  const orders = [
    { outer: 'a', inner: 'b' },
    { outer: 'b', inner: 'a' },
  ]
  const workers = orders.map((order) => spawnWorker('both-locks.mjs', { place, ...order }))
  await Promise.all(workers.map((worker) => worker.next('holds')))
  for (const worker of workers) worker.send({ type: 'go' })
  const outcomes = await Promise.all(workers.map((worker) => worker.next('outcome', 40_000)))
  const victim = outcomes.findIndex(({ value }) => value === 'LOCK_DEADLOCK')
  const [{ outer, inner }, other] = [orders[victim] as (typeof orders)[0], workers[1 - victim]]
  expect(outcomes[1 - victim], JSON.stringify(place)).toMatchObject({ value: 'has both' })
  expect(outcomes[victim]?.circle, JSON.stringify(place)).toEqual([
    { name: inner, pid: other?.pid },
    { name: outer, pid: workers[victim]?.pid },
  ])
  expect(outcomes[victim]?.message).toContain(`"${inner}" is held by process ${other?.pid} on `)
}

const redis = useRedis()
const postgres = usePostgres()

// Side by side, because each takes seconds to be certain of the deadlock.
test('in Redis, on independent servers, in PostgreSQL and in a file', async ({ skip }) => {
  const { nodes } = await startIndependents(3, skip)
  const places = [{ url: redis.url }, { nodes }, { url: postgres.server.url() }, { url: `file:${tempFolder()}` }]
  await Promise.all(places.map(expectOneToGoOn))
})
