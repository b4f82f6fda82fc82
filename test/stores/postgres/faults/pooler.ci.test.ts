import pg from 'pg'
import postgresJs from 'postgres'
import { beforeEach, expect, onTestFinished, test } from 'vitest'
import { createDriverForClient } from '../../../../src/store/postgres/drivers/drivers.js'
import { getRejection, useLocksmiths, waitForWaiters } from '../../../support/locksmiths.js'
import { PATIENT_REPLIES, useCli } from '../../../support/processes/cli.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { skipAhead } from '../../../support/real-clocks.js'
import { findPgBouncer, NO_PGBOUNCER, type PgBouncer, startPgBouncer } from '../../../support/servers/pgbouncer.js'
import { usePostgres } from '../../../support/servers/postgres.js'
import { Contenders, expectPermanentError } from '../../../support/servers/postgres-locks.js'
import { settles } from '../../../support/util/settles.js'
import { until } from '../../../support/util/until.js'

/** Applications that connect through PgBouncer in transaction mode without being configured for it. */

const postgres = usePostgres()
const createLocksmith = useLocksmiths()
useWorkers()
const cli = useCli({ url: '' })

let bouncer: PgBouncer
beforeEach(async ({ skip }) => {
  skip(findPgBouncer() === undefined, NO_PGBOUNCER)
  bouncer = await startPgBouncer(postgres.server, { poolSize: 2 })
  onTestFinished(() => bouncer.close())
})

test('grants a lock to a short-lived application immediately', async () => {
  const database = await postgres.createDatabase()
  await createLocksmith({ url: database.url() }).using('k', () => {})
  const locksmith = createLocksmith({ url: database.url({ port: bouncer.port }) })
  await settles(locksmith.using('k', () => {}))
})

test('grants locks to waiters without notifications, and suggests listenUrl in a warning', async () => {
  const warnings: string[] = []
  const onWarning = (warning: Error) => void warnings.push(warning.message)
  process.on('warning', onWarning)
  onTestFinished(() => void process.off('warning', onWarning))
  const database = await postgres.createDatabase()
  const [a, b] = [0, 1].map(() => createLocksmith({ url: database.url({ port: bouncer.port }) })) as [
    ReturnType<typeof createLocksmith>,
    any,
  ]
  const lock = await a.acquire('k')
  const waiting = b.acquire('k')
  await waitForWaiters(a, 'k')
  await settles(Promise.all([lock.release(), waiting]))
  // If the test of the subscription is slow, the waiter polls before that has ended.
  await until(() => warnings.some((message) => message.includes('listenUrl')), { timeoutMs: 30_000 })
})

test('a command that waits without a terminal prints nothing, so that cron sends no mail', async () => {
  const database = await postgres.createDatabase()
  const locksmith = createLocksmith({ url: database.url() })
  const lock = await locksmith.acquire('k')
  const command = cli.start(['run', 'k', '--', 'sleep', '2'], { env: { HALOCKSMITH_URL: database.url({ port: bouncer.port }) } })
  await waitForWaiters(locksmith, 'k')
  await lock.release()
  expect(await command.exited).toMatchObject({ code: 0, out: '', err: '' })
})

test.each([true, false])('preserves mutual exclusion among five processes (listenUrl: %j)', async (direct) => {
  const database = await postgres.createDatabase()
  const url = database.url({ port: bouncer.port })
  const contenders = await Contenders.start(url, direct ? { postgres: { listenUrl: database.url() } } : {})
  for (let holds = 0; holds < 50; holds++) await contenders.measureNextAcquire()
  expect(await contenders.stop()).toMatchObject({ violations: [], failures: [] })
})

test('is unaffected by a restart of the pooler', async () => {
  const database = await postgres.createDatabase()
  const url = database.url({ port: bouncer.port })
  const contenders = await Contenders.start(url, { postgres: { listenUrl: database.url() }, ttlMs: 600_000 }, 3)
  for (let round = 0; round < 3; round++) {
    await bouncer.close()
    bouncer = await startPgBouncer(postgres.server, { poolSize: 2, port: bouncer.port })
    await contenders.measureNextAcquire()
  }
  expect(await contenders.stop()).toMatchObject({ violations: [], failures: [] })
})

test('leaves no setting and no LISTEN on the pooled connections', async () => {
  const database = await postgres.createDatabase()
  await database.query(`ALTER DATABASE "${database.name}" SET idle_session_timeout = '10min'`)
  const locksmith = createLocksmith({ url: database.url({ port: bouncer.port }) })
  // Unlike a free lock, once() subscribes.
  await locksmith.once('k', () => {})
  await locksmith.close()
  // Two open transactions occupy all server connections of the pool.
  const clients = await Promise.all([0, 1].map(() => database.connect({ port: bouncer.port })))
  for (const client of clients) {
    await client.query('BEGIN')
    const state = "SELECT current_setting('idle_session_timeout') AS timeout, ARRAY(SELECT pg_listening_channels()) AS channels"
    expect((await client.query(state)).rows).toEqual([{ timeout: '10min', channels: [] }])
  }
  await Promise.all(clients.map((client) => client.end()))
})

test.each([
  ['pg', (url: string) => ({ url })],
  ['postgres.js', (url: string) => ({ client: postgresJs(url) })],
])('rejects a request without waitMs if the pooler rejects the password: %s', async (_, getOptions) => {
  const locksmith = createLocksmith(getOptions(postgres.server.url({ port: bouncer.port, password: 'outdated' })))
  await expectPermanentError(() => locksmith.acquire('k'), /authentication failed/, /Check the user name, the password/)
})

test('waits if the server behind the pooler is down at the first login', async () => {
  const url = postgres.server.url({ port: bouncer.port })
  await postgres.server.stop()
  // This query makes the pooler find the outage. It then fails the first statement of each client.
  postgres.server.query('SELECT 1', [], { port: bouncer.port }).catch(() => undefined)
  const locksmiths = [createLocksmith({ url }), createLocksmith({ client: postgresJs(url) })]
  for (const locksmith of locksmiths) {
    const getPoolerError = () => getRejection(locksmith.tryAcquire('outage')).then(({ cause }) => cause.replyCode === '08P01' && cause)
    expect(await until(getPoolerError, { timeoutMs: 30_000 })).toMatchObject({ kind: 'unreachable' })
  }
  const results = Promise.all(locksmiths.map((locksmith) => locksmith.using('outage', () => 'ran')))
  await postgres.server.start()
  expect(await results).toEqual(['ran', 'ran'])
})

test('retries an error that the pooler reports before it asks for the password, but not forever', async () => {
  const client = new pg.Pool({ connectionString: postgres.server.url({ port: bouncer.port }), statement_timeout: 1_000 })
  const locksmith = createLocksmith({ client })
  expect((await getRejection(locksmith.tryAcquire('k'))).cause).toMatchObject({ kind: 'unreachable', replyCode: '08P01' })
  await skipAhead(20_000)
  await expectPermanentError(() => locksmith.acquire('k'), /unsupported startup parameter/)
})

test('sends one statement at a time with postgres.js, because the pooler leaves a pipelined one unanswered', async () => {
  const database = await postgres.createDatabase()
  const client = postgresJs(database.url({ port: bouncer.port }))
  const events = { onNotification: () => {}, onClosed: () => {} }
  const connection = await createDriverForClient(client).connect(events)
  onTestFinished(() => connection.close())
  for (let i = 0; i < 300; i++) {
    const replies = Promise.all([connection.query("SELECT 'first' AS value", ''), connection.query('SELECT $1::text AS value', `${i}`)])
    expect((await settles(replies)).map(([row]) => row?.value)).toEqual(['first', `${i}`])
  }
})

test('doctor notes a pooler in session mode, and exits with 0', async () => {
  const database = await postgres.createDatabase()
  const sessionPooler = await startPgBouncer(postgres.server, { mode: 'session' })
  onTestFinished(() => sessionPooler.close())
  const { code, out } = await cli.start(['doctor', '--json', '--url', database.url({ port: sessionPooler.port })], PATIENT_REPLIES).exited
  expect(JSON.parse(out)).toContainEqual({
    level: 'note',
    what: expect.stringMatching(/^connected through a pooler or proxy.*crashed waiter/),
  })
  expect(code).toBe(0)
})
