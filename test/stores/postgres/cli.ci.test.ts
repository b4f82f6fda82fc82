import pg from 'pg'
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { send } from '../../support/dashboard/http.js'
import { type CliResult, PATIENT_REPLIES, useCli } from '../../support/processes/cli.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { TcpProxy } from '../../support/servers/tcp-proxy.js'

/** The CLI on the PostgreSQL store. */

// Without fsync, doctor would have another finding.
const postgres = usePostgres({ settings: { fsync: 'on' } })
const PASSWORD = 'p@ss/word'
const store = {
  get url() {
    return `postgres://app:${PASSWORD}@127.0.0.1:${postgres.port}/postgres`
  },
}
const { start } = useCli(store)

/** Runs the CLI, and expects its output not to contain the password in any encoding. */
async function call(...args: string[]): Promise<CliResult> {
  const result = await start(args, PATIENT_REPLIES).exited
  for (const text of [PASSWORD, encodeURIComponent(PASSWORD), 'word@']) expect(result.out + result.err).not.toContain(text)
  return result
}

beforeEach(async () => {
  await postgres.run(
    'DROP SCHEMA IF EXISTS fake CASCADE',
    'DROP TABLE IF EXISTS public.halocksmith',
    'DROP SCHEMA IF EXISTS halocksmith CASCADE',
    'DROP ROLE IF EXISTS app',
    `CREATE ROLE app LOGIN PASSWORD '${PASSWORD}'`,
    'GRANT CREATE ON SCHEMA public TO app',
    'CREATE SCHEMA fake',
    'GRANT USAGE ON SCHEMA fake TO app',
  )
  onTestFinished(async () => void (await postgres.run('DROP OWNED BY app')))
})

describe('run', () => {
  test('a second invocation waits for the first, and both are listed', async () => {
    const first = start(['run', 'x', '--', 'sh', '-c', 'echo ready; exec sleep 30'])
    await first.waitForOutput(/ready/)
    expect(await call('run', '--no-wait', 'x', '--', 'true')).toMatchObject({
      code: 1,
      err: expect.stringMatching(/^halocksmith: the lock "x" is busy: \S+:\d+ has held it/),
    })
    const second = start(['run', 'x', '--', 'sh', '-c', 'exit 7'])
    await expect.poll(async () => JSON.parse((await call('show', '--json', 'x')).out).pending, { timeout: 20_000 }).toHaveLength(1)
    for (const command of ['ls', 'top']) expect((await call(command)).out).toMatch(new RegExp(`^x +\\S+:${first.pid} .* 1 +[\\d:]+$`, 'm'))
    expect(await call('release', '--yes', 'x')).toMatchObject({ code: 0, out: 'released x from 1 holder\n' })
    expect((await first.exited).code).toBe(75)
    expect(await second.exited).toMatchObject({ code: 7, err: '' })
    expect((await call('ls')).out).toMatch(/^no locks in PostgreSQL .*\n$/)
  })

  test.each(['--slots=2', '--shared', '--lead', '--once --keep=1h'])('%s', async (options) => {
    const run = () => call('run', ...options.split(' '), 'x', '--', 'echo', 'done')
    expect(await run()).toMatchObject({ code: 0, out: 'done\n', err: '' })
    expect(await run()).toMatchObject({ code: 0, out: options.startsWith('--once') ? '' : 'done\n', err: '' })
  })

  test('--table selects a separate set of locks', async () => {
    const first = start(['run', 'x', '--', 'sh', '-c', 'echo ready; exec sleep 30'])
    await first.waitForOutput(/ready/)
    expect(await call('run', '--no-wait', '--table', 'others', 'x', '--', 'echo', 'done')).toMatchObject({ code: 0, out: 'done\n' })
    expect(await postgres.run('SELECT count(*) > 0 FROM others')).toEqual(['t'])
  })
})

test('the SQL statement in the permission error can be run as printed', async () => {
  await postgres.run('REVOKE CREATE ON SCHEMA public FROM app, PUBLIC')
  const { code, err } = await call('run', 'x', '--', 'true')
  expect(code).toBe(69)
  const [, statement = ''] = /Replace role_that_locks .* database owner run:\n([\s\S]*)/.exec(err) ?? []
  await postgres.run(statement.replaceAll('role_that_locks', 'app'))
  expect(await call('run', 'x', '--', 'true')).toMatchObject({ code: 0, err: '' })
})

test('dashboard shows the locks', async () => {
  const holder = start(['run', 'x', '--', 'sh', '-c', 'echo ready; exec sleep 30'])
  await holder.waitForOutput(/ready/)
  const url = await start(['dashboard', '--port', '0']).waitForOutput(/^(http:\S+)$/m)
  const { body } = await send(`${url}locks.json?name=x`)
  expect(body.held).toEqual([expect.objectContaining({ name: 'x', pid: holder.pid })])
})

test.each([
  [['--nodes', 'postgres://app:p@ss/word@127.0.0.1/x'], '--nodes expects Redis servers. Use --url for PostgreSQL'],
  [['--table', 'a', '--url', 'redis://127.0.0.1:1'], '--table applies only to PostgreSQL'],
  [['--table', 'a.b.c'], '--table must be the name of a table'],
])('rejects %j', async (options, message) => {
  expect(await call('ls', ...options)).toMatchObject({ code: 64, err: expect.stringContaining(message) })
})

describe('doctor', () => {
  async function doctor(...args: string[]): Promise<{ code: number | null; findings: string[] }> {
    const { code, out, err } = await call('doctor', '--json', ...args)
    expect(err).toBe('')
    const findings: { level: string; what: string }[] = JSON.parse(out)
    return { code, findings: findings.map(({ level, what }) => `${level}: ${what}`) }
  }
  const SERVER_NOTE = expect.stringMatching(/^note: the store is PostgreSQL \d.*, table "public"."halocksmith" in database postgres$/)
  const LATENCY_NOTES = [
    expect.stringMatching(/^note: acquiring and releasing a lock takes [\d.]+ ms$/),
    expect.stringMatching(/^note: handing off a lock to a waiter takes [\d.]+ ms$/),
  ]
  const SUCCESS_NOTES = ['note: acquired and released a test lock', ...LATENCY_NOTES]

  /** Shadows a server function or view for the role of these tests. */
  const createFake = (definition: string) =>
    postgres.run(`CREATE ${definition}`, 'ALTER ROLE app SET search_path = public, fake, pg_catalog')

  test('reports no problems on a healthy server', async () => {
    expect(await doctor()).toEqual({ code: 0, findings: [SERVER_NOTE, ...SUCCESS_NOTES] })
  })

  test('notes asynchronous replicas, and warns about them without a grace period', async () => {
    await createFake("VIEW fake.pg_stat_replication AS SELECT 1 AS pid, 'streaming' AS state, 'second' AS application_name")
    await postgres.run('GRANT SELECT ON fake.pg_stat_replication TO app')
    expect(await doctor()).toEqual({ code: 0, findings: [SERVER_NOTE, 'note: replication is asynchronous', ...SUCCESS_NOTES] })
    expect(await doctor('--grace-period', '0')).toEqual({
      code: 1,
      findings: [SERVER_NOTE, 'warning: replication is asynchronous', ...SUCCESS_NOTES],
    })
  })

  test.each(['on', 'local'])(
    'reports synchronous replicas of which none is connected, with synchronous_commit = %s',
    async (synchronousCommit) => {
      await call('ls')
      const names = `CASE $1 WHEN 'synchronous_standby_names' THEN 'second' WHEN 'synchronous_commit' THEN '${synchronousCommit}' ELSE pg_catalog.current_setting($1) END`
      await createFake(`FUNCTION fake.current_setting(text) RETURNS text RETURN ${names}`)
      expect(await doctor()).toEqual({ code: 2, findings: [SERVER_NOTE, 'problem: no synchronous replica is connected: second'] })
    },
  )

  test('says that it has not checked the server if only its first connection fails', async () => {
    const proxy = await TcpProxy.start(postgres.port)
    proxy.dropReplies()
    const { findings } = await doctor('--url', store.url.replace(`:${postgres.port}/`, `:${proxy.port}/`))
    expect(findings).toEqual(["note: could not check the server's settings: a connection failed", SUCCESS_NOTES[0]])
  })

  test('reports a server that is a replica', async () => {
    await call('ls')
    await createFake('FUNCTION fake.pg_is_in_recovery() RETURNS boolean RETURN true')
    expect(await doctor()).toEqual({ code: 2, findings: [SERVER_NOTE, 'problem: the server is a read-only replica'] })
  })

  test('notes a transaction pooler, and warns that it delivers no notifications', async () => {
    await createFake('FUNCTION fake.pg_backend_pid() RETURNS integer RETURN 1')
    expect(await doctor()).toEqual({
      code: 1,
      findings: [
        SERVER_NOTE,
        expect.stringMatching(/^note: connected through a pooler in transaction mode\. .*listenUrl.*crashed waiter/),
        expect.stringMatching(/^warning: PostgreSQL notifications are not delivered.*listenUrl/),
        ...SUCCESS_NOTES.slice(0, 2),
      ],
    })
  })

  test('warns about clock skew', async () => {
    await createFake("FUNCTION fake.clock_timestamp() RETURNS timestamptz RETURN pg_catalog.clock_timestamp() - interval '90 minutes'")
    const { code, findings } = await doctor()
    expect({ code, findings }).toEqual({
      code: 1,
      findings: [
        SERVER_NOTE,
        expect.stringMatching(/^warning: the clock of the server is 1h \d+m( \d+s)? behind the local clock$/),
        ...SUCCESS_NOTES,
      ],
    })
  })

  describe('an open transaction', () => {
    async function beginTransaction(url: string): Promise<number> {
      const client = new pg.Client(url).on('error', () => {})
      await client.connect()
      onTestFinished(() => client.end())
      await client.query('BEGIN')
      const { rows } = await client.query('SELECT pg_backend_pid() AS pid, txid_current()')
      return rows[0].pid
    }
    const findNotes = async () => (await doctor()).findings.filter((finding) => finding.includes('a transaction has been open'))

    test('is noted once it is old', async () => {
      const pid = await beginTransaction(`postgres://app:${encodeURIComponent(PASSWORD)}@127.0.0.1:${postgres.port}/postgres`)
      expect(await findNotes()).toEqual([])
      await createFake("FUNCTION fake.clock_timestamp() RETURNS timestamptz RETURN pg_catalog.clock_timestamp() + interval '90 minutes'")
      expect(await findNotes()).toEqual([
        expect.stringMatching(`^note: .* for 1h 30m.*: server process ${pid}, role app, database postgres$`),
      ])
    })

    test('of another role is noted after many later ones, and the advice ends it', async () => {
      const pid = await beginTransaction(postgres.server.url())
      expect(await findNotes()).toEqual([])
      await postgres.run('DO $$ BEGIN FOR i IN 1..10000 LOOP PERFORM txid_current(); COMMIT; END LOOP; END $$')
      const { code, out } = await call('doctor')
      expect(code).toBe(0)
      expect(out).toMatch(new RegExp(`^note +a transaction has been open during \\d+ later transactions: server process ${pid},`, 'm'))

      await postgres.run(/administrator run: (.*)/.exec(out)![1]!)
      await expect.poll(findNotes, { timeout: 20_000 }).toEqual([])
    })
  })

  test('reports missing privileges', async () => {
    await call('ls')
    await postgres.run('ALTER TABLE halocksmith OWNER TO postgres', 'GRANT SELECT, INSERT, UPDATE ON halocksmith TO app')
    expect(await doctor()).toEqual({
      code: 1,
      findings: [SERVER_NOTE, 'warning: the role lacks privileges on the lock table: DELETE', ...SUCCESS_NOTES],
    })
    await postgres.run('REVOKE INSERT ON halocksmith FROM app')
    expect(await doctor()).toEqual({
      code: 2,
      findings: [SERVER_NOTE, 'problem: the role lacks privileges on the lock table: INSERT, DELETE'],
    })
  })

  test('notes a connection limit that is too low for the measurements', async () => {
    await postgres.run('ALTER ROLE app CONNECTION LIMIT 3')
    onTestFinished(async () => void (await postgres.run('ALTER ROLE app CONNECTION LIMIT -1')))
    expect(await doctor()).toEqual({
      code: 0,
      findings: expect.arrayContaining([expect.stringMatching(/^note: could not check handoff latency/)]),
    })
  })

  test('notes a check that the role has no permission for', async () => {
    await createFake('VIEW fake.pg_stat_replication AS SELECT 1 AS pid')
    expect(await doctor()).toEqual({
      code: 0,
      findings: [SERVER_NOTE, 'note: could not check whether the server has replicas', ...SUCCESS_NOTES],
    })
  })

  test('reports a wrong password and an unreachable server', async () => {
    const wrongPasswordUrl = (port: number) => `postgres://app:other${PASSWORD}@127.0.0.1:${port}/postgres`
    expect(await doctor('--url', wrongPasswordUrl(postgres.port))).toEqual({
      code: 2,
      findings: [expect.stringMatching(/^problem: failed to acquire a test lock: .*password/)],
    })
    expect(await doctor('--url', wrongPasswordUrl(1))).toEqual({
      code: 2,
      findings: [expect.stringMatching(/^problem: failed to acquire a test lock: .*ECONNREFUSED/)],
    })
  })
})
