/** A store omits large results from a crowded reply, and requests them separately. That round trip must not make a cached call time out. */

import { expect, test } from 'vitest'
import { useLocksmiths } from '../support/locksmiths.js'
import { usePostgres } from '../support/servers/postgres.js'
import { useRecordServer } from '../support/servers/record-servers.js'
import { useRedis } from '../support/servers/redis.js'
import { TcpProxy } from '../support/servers/tcp-proxy.js'

const ROUND_TRIP_MS = 600
const KEEP = { keepMs: 600_000 }
const NAMES = Array.from({ length: 60 }, (_, index) => `report:${index}`)
const create = useLocksmiths()

const getResult = (name: string): string => (name === NAMES.at(-1) ? 'x'.repeat(500_000) : name)

test.for([
  // On Redis, the reads of one tick pool their shares of the reply.
  { store: 'Redis', server: useRedis(), isOneTick: false },
  { store: 'PostgreSQL', server: usePostgres(), isOneTick: true },
  { store: 'MariaDB', server: useRecordServer('mysql-mariadb'), isOneTick: true },
])('$store: a waitMs that suffices for small cached results also suffices for a large one', async ({ server, isOneTick }) => {
  const writer = create({ url: server.url })
  await Promise.all(NAMES.map((name) => writer.once(name, KEEP, () => getResult(name))))
  const url = new URL(server.url)
  const proxy = await TcpProxy.start(Number(url.port))
  proxy.delay(ROUND_TRIP_MS / 2)
  url.port = `${proxy.port}`
  await using reader = create({ url: url.href })
  // These calls connect and subscribe. They only read, because a write can start the deletion of old rows, which would delay the others.
  for (const name of NAMES.slice(0, 3)) await reader.once(name, KEEP, () => 'ran again')

  const waitMs = 1.95 * ROUND_TRIP_MS
  const reads: Promise<unknown>[] = []
  for (const name of NAMES) {
    const reading = reader.once(name, { ...KEEP, waitMs }, () => 'ran again')
    reads.push(reading.then((result) => result === getResult(name), String))
    if (!isOneTick) await new Promise(setImmediate)
  }
  expect(await Promise.all(reads)).toEqual(NAMES.map(() => true))
})
