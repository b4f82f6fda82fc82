import { assert, expect, onTestFinished, test, vi } from 'vitest'
import { decodeState } from '../../../src/store/engine/documents/state-codec.js'
import { ServerClock } from '../../../src/store/engine/optimistic/server-clock.js'
import { CLOCK_LAG_TOLERANCE_MS } from '../../../src/store/engine/rules/lock-state-machine.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { TcpProxy } from '../../support/servers/tcp-proxy.js'
import { createRequest, expectGrant, openPostgres, TTL_MS } from '../../support/store/claims.js'

/** The time in a reply that is processed late is outdated. The server runs on this machine, so `Date.now()` is its actual time. */

const postgres = usePostgres()
const DELAY_MS = 150

/** Blocks the event loop before each reply is processed, if `stallMs` is positive. Returns the times at which they were processed. */
function observeReplies(stallMs: number): number[] {
  const timesMs: number[] = []
  const { recordSample } = ServerClock.prototype
  const spy = vi.spyOn(ServerClock.prototype, 'recordSample').mockImplementation(function (this: ServerClock, ...sample) {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, stallMs)
    timesMs.push(Date.now())
    recordSample.apply(this, sample)
  })
  onTestFinished(() => spy.mockRestore())
  return timesMs
}

test.each(['a blocked event loop', 'a slow link'])('%s shortens no lease, minimum hold or cache time', async (cause) => {
  const database = await postgres.createDatabase()
  await openPostgres(database.url()).query({})
  const proxy = await TcpProxy.start(postgres.port)
  if (cause === 'a slow link') proxy.delay(DELAY_MS)
  const store = openPostgres(database.url({ port: proxy.port }))
  const repliesMs = observeReplies(cause === 'a slow link' ? 0 : DELAY_MS)
  const readState = async () => {
    const [row] = await database.query('SELECT state FROM halocksmith.halocksmith WHERE part = 0')
    return decodeState({ state: row.state }, Date.now())
  }
  /** The last write was planned after the reply before its own. */
  const getEndMs = () => (repliesMs.at(-2) as number) + TTL_MS

  await expectGrant(store, 'a.1')
  expect((await readState()).holders[0]?.expiresAtMs).toBeGreaterThanOrEqual(getEndMs())
  await store.renew('k', 'a.1', 2 * TTL_MS)
  expect((await readState()).holders[0]?.expiresAtMs).toBeGreaterThanOrEqual(getEndMs() + TTL_MS)
  await store.release('k', 'a.1', { keepMs: TTL_MS, outcome: { text: 'result', keepMs: TTL_MS } })
  const { holders, cachedResult } = await readState()
  expect(holders[0]?.expiresAtMs).toBeGreaterThanOrEqual(getEndMs())
  expect(cachedResult?.freshUntilMs).toBeGreaterThanOrEqual(getEndMs())
})

test.each([0, 1])('the token of a name without rows does not lag after a stall that follows %i timely requests', async (count) => {
  const store = openPostgres((await postgres.createDatabase()).url())
  if (count > 0) await expectGrant(store, 'a.1', { name: 'timely' })
  observeReplies(DELAY_MS)
  await expectGrant(store, 'a.2', { name: 'late' })
  const requestedMs = Date.now()
  expect((await expectGrant(store, 'a.3')).fencingToken / 1_000).toBeGreaterThan(requestedMs - CLOCK_LAG_TOLERANCE_MS)
})

test.each([
  ['before', 'the same store'],
  ['during', 'another store'],
])('a stall %s a request does not move the ticket that it reports for later readers', async (_, holder) => {
  const stallMs = 1_000
  const url = (await postgres.createDatabase()).url()
  const store = openPostgres(url)
  await expectGrant(store, 'a.1', { name: 'timely' })
  observeReplies(stallMs)
  // A store decides at once if it has cached the row. Otherwise, it waits for a read.
  await expectGrant(holder === 'the same store' ? store : openPostgres(url), 'b.1')

  const requestedMs = Date.now()
  const reply = await store.acquire(createRequest('a.2'))
  assert(reply.status === 'waiting')
  expect(reply.newTicket).toBeGreaterThanOrEqual(requestedMs * 1_000)
  expect(reply.newTicket).toBeLessThan((requestedMs + stallMs) * 1_000)
})
