/** Counts the requests of calls that wait for a grace period on a distant store, at sizes n and 10 n. */

import { describe, expect, type TestContext, test, vi } from 'vitest'
import { findPostgres, NO_POSTGRES } from '../../scripts/servers/postgres-server.mjs'
import { DocumentStore } from '../../src/store/engine/documents/document-store.js'
import { RedisStore } from '../../src/store/redis/redis-store.js'
import type { LockStore } from '../../src/store/store.js'
import { expectPause, Fleet, RESTART, startOwnRedis } from '../support/grace.js'
import { PostgresServer } from '../support/servers/postgres-server.js'
import { TcpProxy } from '../support/servers/tcp-proxy.js'

vi.setConfig({ testTimeout: 120_000 })

const SIZES = [300, 3_000] as const
const ONE_WAY_DELAY_MS = 20
/** Long enough for each call to be retried several times. */
const GRACE_MS = 8_000
/** A name takes two requests and two releases at most, because retries stay in the process. Calls for one name share those. */
const MAX_REQUESTS_PER_CALL = { 'distinct names': 5, 'one name': 0.5 }

interface Server {
  readonly port: number
  getUrl(port: number): string
  /** Keeps the data, which the server cannot prove. */
  restart(): Promise<unknown>
}

async function startRedis(context: TestContext): Promise<Server> {
  const server = await startOwnRedis(context)
  return { port: server.port, getUrl: (port) => `redis://${server.host}:${port}`, restart: () => server.restart({ keepData: true }) }
}

async function startPostgres(context: TestContext): Promise<Server> {
  if (findPostgres() === undefined) context.skip(NO_POSTGRES)
  const server = await PostgresServer.startNew({ settings: { fsync: 'off' } })
  context.onTestFinished(() => server.dispose())
  return { port: server.port, getUrl: (port) => server.url({ port }), restart: () => server.stop().then(() => server.start()) }
}

/** Returns a function that counts the requests to the store for the names with a prefix. */
function spyOnRequests(context: TestContext, prototype: LockStore): (prefix: string) => number {
  const [acquire, renew, release] = [vi.spyOn(prototype, 'acquire'), vi.spyOn(prototype, 'renew'), vi.spyOn(prototype, 'release')]
  context.onTestFinished(() => void vi.restoreAllMocks())
  return (prefix) => {
    const names = [...acquire.mock.calls.map(([{ name }]) => name), ...[...renew.mock.calls, ...release.mock.calls].map(([name]) => name)]
    return names.filter((name) => name.startsWith(prefix)).length
  }
}

describe.for([
  { store: 'Redis', start: startRedis, prototype: RedisStore.prototype },
  { store: 'PostgreSQL', start: startPostgres, prototype: DocumentStore.prototype },
])('$store', ({ start, prototype }) => {
  test.for([
    ['distinct names', 'before'],
    ['distinct names', 'after'],
    ['one name', 'before'],
    ['one name', 'after'],
  ] as const)('calls for %s cost linear work if they begin %s their locksmith knows of the pause', async ([names, when], context) => {
    const server = await start(context)
    const countRequests = spyOnRequests(context, prototype)
    const first = await new Fleet(context, { url: server.getUrl(server.port), graceMs: GRACE_MS }).connect()
    await first.close()
    await server.restart()

    // Both sizes wait for the same pause, each with a locksmith and a proxy of its own.
    async function measure(size: number) {
      const proxy = await TcpProxy.listen(server.port)
      context.onTestFinished(() => proxy.close())
      proxy.delay(ONE_WAY_DELAY_MS)
      const fleet = new Fleet(context, { url: server.getUrl(proxy.port), graceMs: GRACE_MS })
      const locksmith = fleet.create()
      if (when === 'after') await expectPause(locksmith, RESTART, `probe ${size}`)

      const getName = (index: number) => `${size}:${names === 'one name' ? 0 : index}`
      const indexes = Array.from({ length: size }, (_, index) => index)
      const results = await Promise.all(indexes.map((index) => locksmith.using(getName(index), () => index)))
      expect(results).toEqual(indexes)
      expect(fleet.getWarnings('GRACE_PERIOD')).toHaveLength(1)
      return { requests: countRequests(`${size}:`), roundTrips: proxy.roundTripCount }
    }

    const [few, many] = await Promise.all([measure(SIZES[0]), measure(SIZES[1])])
    expect(few.requests).toBeLessThanOrEqual(MAX_REQUESTS_PER_CALL[names] * SIZES[0])
    expect(many.requests).toBeLessThanOrEqual(MAX_REQUESTS_PER_CALL[names] * SIZES[1])
    expect(many.roundTrips).toBeLessThanOrEqual(15 * few.roundTrips)
  })
})
