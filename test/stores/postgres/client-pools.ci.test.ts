/** The store takes its settings from the application's client, and does not depend on that client's connections. */

import { randomUUID } from 'node:crypto'
import { describe, expect, test } from 'vitest'
import { useLocksmiths, waitForWaiters } from '../../support/locksmiths.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { TcpProxy } from '../../support/servers/tcp-proxy.js'
import { POSTGRES_CLIENTS } from '../../support/store/postgres-clients.js'
import { until } from '../../support/util/until.js'

const postgres = usePostgres()
const createLocksmith = useLocksmiths(postgres)
const TTL_MS = 3_000
/** The default of both libraries. */
const POOL_SIZE = 10

describe.each(Object.entries(POSTGRES_CLIENTS).filter(([name]) => name !== 'a URL'))('%s', (_, getOptions) => {
  test('a batch that fills the pool for longer than a lease takes no lock from its holder', async () => {
    const [name, options, rival] = [randomUUID(), getOptions(postgres.url), createLocksmith()]
    const { client } = options
    const sleep = `SELECT pg_sleep(${(1.5 * TTL_MS) / 1_000})`
    const events: string[] = []

    const lock = await createLocksmith(options).acquire(name, { ttlMs: TTL_MS })
    const waiting = rival.using(name, () => events.push('next holder'))
    await waitForWaiters(rival, name)
    await Promise.all(Array.from({ length: POOL_SIZE }, () => client.unsafe?.(sleep) ?? client.query(sleep)))
    events.push(`batch done, lock ${lock.state}`)
    await Promise.all([lock.release(), waiting])

    expect(events).toEqual(['batch done, lock held', 'next holder'])
  })

  test('the only connection of the store outlasts the client, and closes with the locksmith', async () => {
    const proxy = await TcpProxy.start(postgres.port)
    const options = getOptions(postgres.server.url({ port: proxy.port }))
    const locksmith = createLocksmith(options)
    const lock = await locksmith.acquire(randomUUID())
    expect(proxy.acceptedCount).toBe(1)

    await options.client.end()
    // A pg Pool rejects the second call, at the end of the test.
    options.client.end = async () => {}
    await lock.extend()
    expect(await lock.release()).toEqual({ released: true })
    expect(await locksmith.using(randomUUID(), () => 'ran')).toBe('ran')

    await locksmith.close()
    await until(() => proxy.openCount === 0)
  })
})
