import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import pg from 'pg'
import postgresJs from 'postgres'
import { afterAll, afterEach, describe, expect, test, vi } from 'vitest'
import { HOST } from '../../../../../scripts/postgres-server.mjs'
import { getRejection } from '../../../../support/locksmiths.js'
import { usePostgres } from '../../../../support/servers/postgres.js'
import { expectNoSecret, usePostgresLocksmiths } from '../../../../support/servers/postgres-locks.js'
import { PASSWORD } from '../../../../support/servers/postgres-server.js'
import { tlsFile } from '../../../../support/servers/tls.js'
import { until } from '../../../../support/util/until.js'

const sockets = mkdtempSync(join(tmpdir(), 'halocksmith-sockets-'))
// The server may run as another user.
chmodSync(sockets, 0o777)
afterAll(() => rmSync(sockets, { recursive: true, force: true }))
const postgres = usePostgres({ tls: true, settings: { unix_socket_directories: sockets } })
const makeLocksmith = usePostgresLocksmiths()
afterEach(() => void vi.unstubAllEnvs())

const server = () => ({ host: HOST, port: postgres.port, user: 'postgres', database: 'postgres' })
const lockWith = (options: { client: object } | { url: string }) => makeLocksmith(options).using('k', { waitMs: 10_000 }, () => 'ran')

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
