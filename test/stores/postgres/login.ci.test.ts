import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { connect, Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Duplex } from 'node:stream'
import pg from 'pg'
import postgresJs from 'postgres'
import { afterAll, afterEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { HOST } from '../../../scripts/servers/postgres-server.mjs'
import { createDriverForClient } from '../../../src/store/postgres/drivers/drivers.js'
import { getRejection, useLocksmiths } from '../../support/locksmiths.js'
import { findPgBouncer, NO_PGBOUNCER, startPgBouncer } from '../../support/servers/pgbouncer.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { expectNoSecret } from '../../support/servers/postgres-locks.js'
import { PASSWORD } from '../../support/servers/postgres-server.js'
import { TcpProxy } from '../../support/servers/tcp-proxy.js'
import { tlsFile } from '../../support/servers/tls.js'
import { until } from '../../support/util/until.js'

const sockets = mkdtempSync(join(tmpdir(), 'halocksmith-sockets-'))
// The server may run as another user.
chmodSync(sockets, 0o777)
afterAll(() => rmSync(sockets, { recursive: true, force: true }))
const postgres = usePostgres({ tls: true, settings: { unix_socket_directories: sockets } })
const makeLocksmith = useLocksmiths()
afterEach(() => void vi.unstubAllEnvs())

const server = () => ({ host: HOST, port: postgres.port, user: 'postgres', database: 'postgres' })
/** The server runs without fsync, so a grace period would follow the test that restarts it. */
const lockWith = (options: { client: object } | { url: string }) =>
  makeLocksmith({ ...options, graceMs: 0 }).using('k', { waitMs: 10_000 }, () => 'ran')

describe.each<[string, (password?: any) => object]>([
  ['pg', (password) => new pg.Pool({ ...server(), password })],
  ['postgres.js', (password) => postgresJs({ ...server(), password })],
])('a %s client', (_, createClient) => {
  test.each([
    ['a string', PASSWORD],
    ['a function', () => PASSWORD],
    ['an async function', async () => PASSWORD],
  ])('logs in with %s as its password', async (_, password) => {
    expect(await lockWith({ client: createClient(password) })).toBe('ran')
  })

  test.each([
    ['is missing', undefined, /password/],
    ['function throws', () => Promise.reject(new Error('no token')), /no token/],
  ])('rejects a caller without waitMs if the password %s', async (_, password, cause) => {
    const error = await getRejection(makeLocksmith({ client: createClient(password) }).acquire('k'))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringMatching(cause) })
    expect(error.message).toContain(`${HOST}:${postgres.port}`)
  })

  test('retries after a network error in the password function', async () => {
    let failures = 2
    const reset = new TypeError('fetch failed', { cause: { code: 'ECONNRESET' } })
    expect(await lockWith({ client: createClient(() => (failures-- > 0 ? Promise.reject(reset) : PASSWORD)) })).toBe('ran')
  })
})

describe('a pg Pool', () => {
  test('with a connection string', async () => {
    expect(await lockWith({ client: new pg.Pool({ connectionString: postgres.url }) })).toBe('ran')
  })

  test('with environment variables only, which errors reflect', async () => {
    const env = { PGHOST: HOST, PGPORT: `${postgres.port}`, PGUSER: 'postgres', PGPASSWORD: PASSWORD }
    for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value)
    expect(await lockWith({ client: new pg.Pool() })).toBe('ran')
    const error = await getRejection(lockWith({ client: new pg.Pool({ database: 'missing' }) }))
    expect(error.message).toContain(`${HOST}:${postgres.port}`)
    expectNoSecret(error)
  })

  test('with a client certificate, whose key the pool hides', async () => {
    await postgres.server.query(`ALTER SYSTEM SET ssl_ca_file = '${join(sockets, 'authority.pem')}'`)
    const [ca, cert, key] = ['authority.pem', 'client.pem', 'client.key'].map((name) => readFileSync(tlsFile(name), 'utf8'))
    writeFileSync(join(sockets, 'authority.pem'), ca as string, { mode: 0o644 })
    await postgres.server.stop()
    await postgres.server.start()
    expect(await lockWith({ client: new pg.Pool({ ...server(), password: PASSWORD, ssl: { ca, cert, key } }) })).toBe('ran')
    const certified = 'SELECT DISTINCT application_name FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE client_dn IS NOT NULL'
    expect(await postgres.server.query(certified)).toEqual([{ application_name: 'halocksmith' }])
  })

  test('with a Client class whose connect() takes only a callback', async () => {
    class Client extends pg.Client {
      override connect(callback?: any): any {
        setImmediate(() => super.connect(callback))
      }
    }
    expect(await lockWith({ client: new pg.Pool({ ...server(), password: PASSWORD, Client }) })).toBe('ran')
  })

  test('with a stream that is not a socket, such as an SSH channel', async () => {
    const stream = () => {
      const socket = connect(postgres.port, HOST)
      const channel = Duplex.from({ readable: socket, writable: socket })
      return Object.assign(channel, { setNoDelay: () => {}, connect: () => setImmediate(() => channel.emit('connect')) })
    }
    expect(await lockWith({ client: new pg.Pool({ ...server(), password: PASSWORD, stream }) })).toBe('ran')
  })

  test('stops connecting when the locksmith is closed', async () => {
    const proxy = await TcpProxy.start(postgres.port)
    proxy.blackHole()
    const socket = new Socket()
    const locksmith = makeLocksmith({
      client: new pg.Pool({ ...server(), port: proxy.port, connectionTimeoutMillis: 600_000, stream: () => socket }),
    })
    const rejection = getRejection(locksmith.acquire('k'))
    await until(() => proxy.acceptedCount > 0)
    await Promise.all([locksmith.close(), rejection])
    await until(() => socket.destroyed)
  })

  test('leaves no connection open after a failed login', async () => {
    const clients: pg.Client[] = []
    class Client extends pg.Client {
      constructor(config?: pg.ClientConfig) {
        super(config)
        clients.push(this)
      }
    }
    await expect(lockWith({ client: new pg.Pool({ ...server(), Client }) })).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    await until(() => clients.length > 0 && clients.every(({ connection }) => connection.stream.destroyed))
  })
})

describe("a pg Pool's hooks", () => {
  test('run in order before the first statement, so that a role applies', async () => {
    const database = await postgres.createDatabase()
    await database.query(`CREATE ROLE hooked; ALTER DATABASE "${database.name}" OWNER TO hooked; GRANT CREATE ON SCHEMA public TO hooked`)
    const calls: string[] = []
    const pool = new pg.Pool({
      connectionString: database.url(),
      onConnect: (client: pg.ClientBase) => client.query('SET ROLE hooked').then(() => void calls.push('onConnect')),
      verify: (_: unknown, done: () => void) => setImmediate(() => calls.push('verify') && done()),
    } as pg.PoolConfig)
    for (const event of ['connect', 'remove'] as const) pool.on(event as 'connect', () => calls.push(event))
    const locksmith = makeLocksmith({ client: pool })
    await locksmith.using('k', () => expect(calls).toEqual(['onConnect', 'connect', 'verify']))
    expect(await database.query("SELECT tableowner FROM pg_tables WHERE tablename = 'halocksmith'")).toEqual([{ tableowner: 'hooked' }])
    await locksmith.close()
    await until(() => calls.includes('remove'))
  })

  test.each([
    ['onConnect', { onConnect: (client: pg.ClientBase) => client.query('SET ROLE missing') }, /role "missing"/],
    ['verify', { verify: (_: unknown, done: (error: Error) => void) => done(new Error('wrong tenant')) }, /wrong tenant/],
  ])('reject a caller without waitMs if %s fails', async (_, hook, cause) => {
    const error = await getRejection(makeLocksmith({ client: new pg.Pool({ connectionString: postgres.url, ...hook }) }).acquire('k'))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringMatching(cause) })
    expect(error.message).toContain('a connection hook of the pool failed')
  })

  test('run again on a new connection if the first is lost during a hook', async () => {
    let losses = 1
    const onConnect = (client: pg.ClientBase) => client.query(losses-- > 0 ? 'SELECT pg_terminate_backend(pg_backend_pid())' : 'SELECT')
    expect(await lockWith({ client: new pg.Pool({ connectionString: postgres.url, onConnect } as pg.PoolConfig) })).toBe('ran')
  })
})

describe('prepared statements', () => {
  const PREPARED = 'SELECT name FROM pg_prepared_statements WHERE $1::text IS NOT NULL'
  const listPrepared = async (client: object) => {
    const connection = await createDriverForClient(client).connect({ onNotification: () => {}, onClosed: () => {} })
    onTestFinished(() => connection.close())
    return connection.query(PREPARED, '').then((rows) => rows.map(({ name }) => name))
  }

  test.each([
    ['pg', (url: string) => new pg.Pool({ connectionString: url })],
    ['postgres.js', (url: string) => postgresJs(url)],
  ])('of %s have unique names, because connections to PGlite share a session', async (_, createClient) => {
    const names = await Promise.all([1, 2].map(() => listPrepared(createClient(postgres.url))))
    expect(new Set(names.flat()).size).toBe(2)
  })

  test('are not left on the connections of a pooler', async ({ skip }) => {
    skip(findPgBouncer() === undefined, NO_PGBOUNCER)
    const { port, close } = await startPgBouncer(postgres.server, { poolSize: 1 })
    onTestFinished(close)
    const url = postgres.server.url({ port })
    for (const client of [new pg.Pool({ connectionString: url }), postgresJs(url)]) expect(await listPrepared(client)).toEqual([])
  })
})

describe('a URL', () => {
  test('with an @ in its query', async () => {
    // The text after the @ is a loopback address, so that a misread URL does not leave this machine.
    expect(await lockWith({ url: `${postgres.url}?application_name=api@${HOST}:${postgres.port}/missing` })).toBe('ran')
  })

  test('with a Unix socket and no host', async () => {
    const url = `postgres://postgres:${encodeURIComponent(PASSWORD)}@/postgres?host=${sockets}&port=${postgres.port}`
    expect(await lockWith({ url })).toBe('ran')
  })
})
