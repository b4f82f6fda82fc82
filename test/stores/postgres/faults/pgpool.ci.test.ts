import { randomUUID } from 'node:crypto'
import pg from 'pg'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { guard } from '../../../../src/fence/index.js'
import type { Locksmith, LocksmithOptions } from '../../../../src/index.js'
import { getRejection, useLocksmiths, waitForWaiters } from '../../../support/locksmiths.js'
import { useCli } from '../../../support/processes/cli.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { usePgpool } from '../../../support/servers/pgpool.js'
import { usePostgres } from '../../../support/servers/postgres.js'
import { Contenders } from '../../../support/servers/postgres-locks.js'
import type { Settings } from '../../../support/servers/postgres-server.js'
import { POSTGRES_CLIENTS } from '../../../support/store/postgres-clients.js'
import { settles } from '../../../support/util/settles.js'
import { eventually, until } from '../../../support/util/until.js'

/** Applications that connect through Pgpool-II. */

// Without fsync, a grace period would follow each restart.
const postgres = usePostgres({ settings: { fsync: 'on' } })
const startPgpool = usePgpool()
const createLocksmith = useLocksmiths()
useWorkers()
const cli = useCli({ url: '' })

const CLIENTS = Object.entries(POSTGRES_CLIENTS)
/** What the manual prescribes for a single server. By default, Pgpool-II detaches one that restarts. */
const KEEP_SERVER = { backend_flag0: 'DISALLOW_TO_FAILOVER' }

/** The store replaces a connection that hangs, but its server process waits forever for the rest of the request. */
async function expectNoHang(database: string): Promise<void> {
  const waiting = "SELECT query FROM pg_stat_activity WHERE datname = $1 AND state = 'active' AND wait_event = 'ClientRead'"
  await eventually(async () => expect(await postgres.server.query(waiting, [database])).toEqual([]))
}

/** Resolves when each instance has had `turnCount` turns with each of three locks, so that its statements cross its notifications. */
async function takeTurns(locksmiths: readonly Locksmith[], turnCount: number): Promise<void> {
  const held = new Set<string>()
  const run = async (locksmith: Locksmith, name: string) => {
    for (let turn = 0; turn < turnCount; turn++) {
      const running = locksmith.using(name, async () => {
        expect(held).not.toContain(name)
        held.add(name)
        await new Promise(setImmediate)
        held.delete(name)
      })
      await settles(running)
    }
  }
  await Promise.all(locksmiths.flatMap((locksmith) => ['a', 'b', 'c'].map((name) => run(locksmith, name))))
}

/** Uses the default database, because postgres.js 3 does not decode the name of another in a URL. */
async function expectSmoothTurns(getOptions: () => LocksmithOptions): Promise<void> {
  const [prefix, onWarning] = [`${randomUUID()}:`, vi.fn()]
  const locksmiths = [0, 1, 2].map(() => createLocksmith({ ...getOptions(), prefix, onWarning }))

  await takeTurns(locksmiths, 40)
  await Promise.all(locksmiths.map((locksmith) => locksmith.close()))

  await expectNoHang('postgres')
  expect(onWarning).not.toHaveBeenCalled()
}

/** Returns a function that runs a query of the application, on a pool that survives an outage. */
function createApplicationQuery(url: string): () => Promise<void> {
  const pool = new pg.Pool({ connectionString: url, max: 1 })
  pool.on('error', () => {})
  pool.on('connect', (client) => client.on('error', () => {}))
  onTestFinished(() => pool.end())
  let count = 0
  return async () => {
    const value = `${++count}`
    expect((await pool.query({ name: 'echo', text: 'SELECT $1::text AS value', values: [value] })).rows).toEqual([{ value }])
  }
}

test.each(CLIENTS)('does not hang when a notification crosses a statement, with %s', async (_, getOptions) => {
  const { port } = await startPgpool([postgres.server])
  await expectSmoothTurns(() => getOptions(postgres.server.url({ port })))
})

test("a fleet stays exclusive through a restart of the server, and the application's queries keep working", async () => {
  const database = await postgres.createDatabase()
  const { port } = await startPgpool([postgres.server], KEEP_SERVER)
  const url = database.url({ port })
  const queryApplication = createApplicationQuery(url)
  const contenders = await Contenders.start(url, { ttlMs: 600_000 }, 4, ['a', 'b', 'c'])
  const contend = async () => {
    for (let holds = 0; holds < 100; holds++) {
      await contenders.measureNextAcquire()
      await queryApplication()
    }
    await expectNoHang(database.name)
  }

  await contend()
  await postgres.server.stop()
  await expect(queryApplication()).rejects.toThrow()
  await postgres.server.start()
  await eventually(queryApplication)
  await contend()

  expect(await contenders.stop()).toMatchObject({ violations: [], failures: [] })
})

test.each([
  ['keeps the server', KEEP_SERVER, 'XX000'],
  ['detaches the server, until it is restarted too', {}, '08S01'],
])('a waiter and lead() wait through an outage, if Pgpool-II %s', async (_, settings, replyCode) => {
  const database = await postgres.createDatabase()
  const pgpool = await startPgpool([postgres.server], settings)
  const holder = createLocksmith({ url: database.url(), ttlMs: 600_000 })
  const locksmith = createLocksmith({ url: database.url({ port: pgpool.port }), onWarning: () => {} })
  const lock = await holder.acquire(['k', 'leader'])
  const results = Promise.all([
    locksmith.using('k', () => 'ran'),
    new Promise((resolve, reject) => locksmith.lead('leader', () => resolve('led')).catch(reject)),
  ])
  await Promise.all([waitForWaiters(holder, 'k'), waitForWaiters(holder, 'leader')])

  await postgres.server.stop()
  const getProxyError = () => getRejection(locksmith.tryAcquire('other')).then(({ cause }) => cause.replyCode === replyCode && cause)
  expect(await until(getProxyError, { timeoutMs: 30_000 })).toMatchObject({ kind: 'unreachable' })
  await postgres.server.start()
  if (settings !== KEEP_SERVER) {
    await pgpool.stop()
    await pgpool.start()
  }

  await lock.release()
  expect(await settles(results)).toEqual(['ran', 'led'])
})

test('leaves no setting, advisory lock or LISTEN on a cached connection', async () => {
  const database = await postgres.createDatabase()
  const { port } = await startPgpool([postgres.server], { num_init_children: 1 })
  const locksmith = createLocksmith({ url: database.url({ port }) })
  // Unlike a free lock, once() subscribes.
  await locksmith.once('k', () => {})
  const [{ pid }] = await database.query("SELECT pid FROM pg_locks WHERE locktype = 'advisory'")
  await locksmith.close()

  // Only a client with the same startup parameters gets the cached connection.
  const client = new pg.Client({ connectionString: database.url({ port }), application_name: 'halocksmith' })
  await client.connect()
  const state = `SELECT pg_backend_pid() AS pid, current_setting('enable_seqscan') AS seqscan, ARRAY(SELECT pg_listening_channels()) AS channels,
    ARRAY(SELECT objid FROM pg_locks WHERE locktype = 'advisory') AS keys`
  const { rows } = await client.query(state).finally(() => client.end())
  expect(rows).toEqual([{ pid, seqscan: 'on', channels: [], keys: [] }])
})

describe('with a standby that gets all balanced reads, and has stopped replaying', () => {
  const MANUAL_SETTINGS = { allow_sql_comments: 'on', write_function_list: 'nextval,clock_timestamp,pg_is_in_recovery,txid_.*' }

  async function setUp(settings: Settings = {}) {
    const database = await postgres.createDatabase()
    await createLocksmith({ url: database.url() }).using('a', () => {})
    const standby = await postgres.server.startReplica()
    onTestFinished(() => standby.dispose())
    await standby.query('SELECT pg_wal_replay_pause()')
    const { port } = await startPgpool([postgres.server, standby], { backend_weight0: 0, ...settings })
    expect(await database.query('SELECT inet_server_port() AS port', [], { port })).toEqual([{ port: standby.port }])
    return { database, port, url: database.url({ port }) }
  }

  async function expectListedAndGuarded(locksmith: Locksmith, client: pg.Client): Promise<void> {
    onTestFinished(() => client.end())
    const lock = await locksmith.acquire('k')
    expect((await locksmith.query({ name: 'k' })).held).toHaveLength(1)
    expect((await locksmith.query({ prefix: 'k' })).held).toHaveLength(1)

    // After a write, Pgpool-II would send the rest of the transaction to the primary anyway.
    await client.query('BEGIN')
    await guard(lock, client)
    expect((await client.query('SELECT inet_server_port() AS port')).rows).toEqual([{ port: postgres.port }])
    await client.query('COMMIT')
  }

  test.each(['a URL', 'postgres.js 4', 'postgres.js 3'])('contended locks do not hang, with %s', async (name) => {
    const { port } = await setUp()
    await expectSmoothTurns(() => POSTGRES_CLIENTS[name]?.(postgres.server.url({ port })) ?? {})
  })

  test('listings and guard() use the primary', async () => {
    const { database, port, url } = await setUp()
    await expectListedAndGuarded(createLocksmith({ url }), await database.connect({ port }))
  })

  test('guard() does not take the standby for the database of the lock', async () => {
    const { database, port, url } = await setUp(MANUAL_SETTINGS)
    await createLocksmith({ url }).readWriteLock('a').read.acquire()
    const lock = await createLocksmith({ url }).readWriteLock('a').read.acquire()
    const client = await database.connect({ port })
    onTestFinished(() => client.end())

    await client.query('BEGIN')
    await expect(guard(lock, client)).resolves.toBeUndefined()
    await client.query('COMMIT')
  })

  test('the functions that the manual lists for write_function_list keep reads on the primary', async () => {
    const { database, port, url } = await setUp(MANUAL_SETTINGS)
    await createLocksmith({ url: database.url() }).acquire('a')
    const locksmith = createLocksmith({ url })
    expect(await locksmith.tryAcquire('a')).toBeFalsy()
    await expectListedAndGuarded(locksmith, await database.connect({ port }))
  })

  test('a read that is sent to the standby fails, and grants nothing', async () => {
    const { database, url } = await setUp({ allow_sql_comments: 'on', write_function_list: 'nextval' })
    await createLocksmith({ url: database.url() }).acquire('a')
    const error = await getRejection(createLocksmith({ url }).tryAcquire('a'))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('read-only') })
  })
})

test('doctor notes Pgpool-II, and exits with 0', async () => {
  const database = await postgres.createDatabase()
  const { port } = await startPgpool([postgres.server])
  const { code, out } = await cli.start(['doctor', '--json', '--url', database.url({ port })]).exited
  expect(JSON.parse(out)).toContainEqual({ level: 'note', what: expect.stringMatching(/^connected through Pgpool-II [\d.]+ .*detaches/) })
  expect(code).toBe(0)
})
