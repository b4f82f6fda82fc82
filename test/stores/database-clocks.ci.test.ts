import { describe, expect, onTestFinished, test } from 'vitest'
import { useLocksmiths } from '../support/locksmiths.js'
import { spawnLockWorker } from '../support/processes/lock-worker.js'
import { useMachineClocks } from '../support/processes/machine-clocks.js'
import { useWorkers } from '../support/processes/processes.js'
import { usePostgres } from '../support/servers/postgres.js'
import { type MysqlServer, useRecordServer } from '../support/servers/record-servers.js'

/** Leases expire by the server's clock, whatever the date of an application's machine and the time zone of its session are. */

const HOUR_MS = 3_600_000
const LEASE = { ttlMs: HOUR_MS }

useWorkers()
const clocks = useMachineClocks()
const create = useLocksmiths()

function testApplicationClocks(server: { readonly url: string }): void {
  test.each([24, -24])('a process whose clock is off by %i hours neither takes a held lock nor loses its own', async (hours) => {
    clocks.set({ wall: hours * HOUR_MS })
    const skewed = await spawnLockWorker({ locksmith: { url: server.url } }, { env: clocks.env })
    const locksmith = create({ url: server.url })
    await locksmith.acquire(`correct ${hours}`, LEASE)
    await skewed.acquire({ name: `skewed ${hours}`, options: LEASE })
    expect(await skewed.tryAcquire({ name: `correct ${hours}` })).toBeNull()
    expect(await locksmith.tryAcquire(`skewed ${hours}`)).toBeNull()
  })
}

/** @param setTimeZone applies to new sessions */
function testTimeZones(server: { readonly url: string }, setTimeZone: (zone: string) => Promise<unknown>): void {
  test('sessions in different time zones exclude each other', async () => {
    onTestFinished(async () => void (await setTimeZone('+00:00')))
    const [a, b] = [create({ url: server.url }), create({ url: server.url })]
    await setTimeZone('-08:00')
    await a.acquire('a', LEASE)
    await setTimeZone('+09:30')
    await b.acquire('b', LEASE)
    expect(await Promise.all([a.tryAcquire('b'), b.tryAcquire('a')])).toEqual([null, null])
  })
}

describe('PostgreSQL', () => {
  const postgres = usePostgres()
  testApplicationClocks(postgres)
  testTimeZones(postgres, (zone) => postgres.server.query(`ALTER ROLE CURRENT_USER SET timezone = '${zone}'`))
})

describe('MariaDB', () => {
  const mariadb = useRecordServer<MysqlServer>('mysql-mariadb')
  testApplicationClocks(mariadb)
  testTimeZones(mariadb, (zone) => mariadb.server.query(`SET GLOBAL time_zone = '${zone}'`))
})

describe('MongoDB', () => testApplicationClocks(useRecordServer('mongodb-standalone')))
