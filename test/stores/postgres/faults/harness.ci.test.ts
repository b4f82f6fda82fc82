import { describe, expect, onTestFinished, test } from 'vitest'
import { isAlive } from '../../../../src/cli/process/proc.js'
import { startPgBouncer } from '../../../support/servers/pgbouncer.js'
import { usePostgres } from '../../../support/servers/postgres.js'
import { TcpProxy } from '../../../support/servers/tcp-proxy.js'

/** Tests of the PostgreSQL test harness. */

const postgres = usePostgres({ tls: true, settings: { max_connections: 30 } })

describe('a server', () => {
  test.each(['SIGQUIT', 'SIGKILL'] as const)('stopped by %s restarts on the same port with its committed data', async (signal) => {
    const { server } = postgres
    const database = await postgres.createDatabase()
    await database.query('CREATE TABLE t AS SELECT 1 AS x')
    const idle = await database.connect()
    const [{ pid }] = (await idle.query('SELECT pg_backend_pid() AS pid')).rows
    await server.stop(signal)
    expect(server.alive).toBe(false)
    expect(isAlive(pid)).toBe(false)
    await expect(idle.query('SELECT 1')).rejects.toThrow()
    await server.start()
    expect(await database.query('SELECT x FROM t')).toEqual([{ x: 1 }])
  })

  test.each([true, false])('can be replaced by a promoted replica (synchronous: %j)', async (synchronous) => {
    const { server } = postgres
    const replica = await server.startReplica({ synchronous })
    onTestFinished(() => replica.dispose())
    const database = await postgres.createDatabase()
    if (synchronous) await database.query('CREATE TABLE t AS SELECT 1 AS x')
    await expect(replica.query('CREATE TABLE u ()')).rejects.toThrow('read-only')
    await server.stop()
    await replica.promote()
    await replica.query('CREATE TABLE u ()')
    if (synchronous) expect(await replica.query('SELECT x FROM t', [], { database: database.name })).toEqual([{ x: 1 }])
    await server.start()
    await server.query('ALTER SYSTEM RESET synchronous_standby_names')
    await server.query('SELECT pg_reload_conf()')
  })
})

test('PgBouncer shares one connection between many clients', async ({ skip }) => {
  const bouncer = await startPgBouncer(postgres.server, { poolSize: 1 }).catch((error) => skip(error.message))
  onTestFinished(() => bouncer.close())
  const database = await postgres.createDatabase()
  const queryBackendPid = () => database.query('SELECT pg_backend_pid() AS pid', [], { port: bouncer.port })
  const [a, b] = await Promise.all([queryBackendPid(), queryBackendPid()])
  expect(a).toEqual(b)
})

test('the proxy drops the reply to an executed statement, and withholds replies until it is healed', async () => {
  const database = await postgres.createDatabase()
  const proxy = await TcpProxy.start(postgres.port)
  const client = await database.connect({ port: proxy.port })
  proxy.dropReplies()
  await expect(client.query('CREATE TABLE t ()')).rejects.toThrow()
  expect(await database.query('SELECT FROM t')).toEqual([])
  const next = await database.connect({ port: proxy.port })
  proxy.blackHole()
  let hasReplied = false
  const reply = next.query('SELECT 1').then(() => (hasReplied = true))
  await database.query('SELECT 1')
  expect(hasReplied).toBe(false)
  proxy.heal()
  await reply
  await next.end()
})
