import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { findPostgres } from '../../../scripts/servers/postgres-server.mjs'
import { checkPostgres } from '../../../src/cli/commands/doctor/postgres/checks.js'
import { onLockEvent } from '../../../src/events.js'
import type { Locksmith, LocksmithOptions } from '../../../src/index.js'
import { resolvePostgresOptions } from '../../../src/store/postgres/options.js'
import { processWarnings } from '../../../src/warnings.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { requireRelease, V3_5_3 } from '../../support/released.js'
import { startPgBouncer } from '../../support/servers/pgbouncer.js'
import { type TestDatabase, usePostgres } from '../../support/servers/postgres.js'
import { expectPermanentError } from '../../support/servers/postgres-locks.js'
import { until } from '../../support/util/until.js'

/** Which lock table is used without the `table` option, and who can access it. */

const postgres = usePostgres()
const createLocksmith = useLocksmiths()

const OWN = 'halocksmith.halocksmith'
const PUBLIC = 'public.halocksmith'
const GRANTS = ['USAGE ON SCHEMA halocksmith', `SELECT, INSERT, UPDATE, DELETE ON ${OWN}`]

async function listTables(database: TestDatabase): Promise<string[]> {
  const rows = await database.query(
    "SELECT schemaname || '.' || tablename AS name FROM pg_tables WHERE tablename = 'halocksmith' ORDER BY 1",
  )
  return rows.map(({ name }) => name)
}

async function createDatabaseWithTable(table?: string): Promise<TestDatabase> {
  const database = await postgres.createDatabase()
  await createLocksmith({ url: database.url(), postgres: { table } }).using('k', () => {})
  return database
}

function createReleased(options: LocksmithOptions): Locksmith {
  const locksmith = requireRelease(V3_5_3, '.').createLocksmith(options)
  onTestFinished(async () => void (await locksmith.close()))
  return locksmith
}

function recordWarnings(): string[] {
  const codes: string[] = []
  onTestFinished(onLockEvent('halocksmith:warning', ({ code }) => void codes.push(code)))
  return codes
}

async function doctor(url: string) {
  const findings = await checkPostgres(createLocksmith({ url }), resolvePostgresOptions({ url }, {}, '', processWarnings), { url })
  return findings.filter(({ what }) => /lock table/.test(what))
}

/** Returns the SQL at the end of a message. */
const getStatement = (message = ''): string => message.slice(message.lastIndexOf('run: ') + 'run: '.length)

/** Starts one request per URL, such that each finds no table before any has created it. */
async function startTogether(database: TestDatabase, urls: readonly string[], tables: readonly (string | undefined)[] = []) {
  const gate = await database.connect()
  await gate.query("SELECT pg_advisory_lock(x'68616c6f636b'::bigint)")
  const requests = []
  for (const [index, url] of urls.entries()) {
    requests.push(
      createLocksmith({ url, postgres: { table: tables[index] } })
        .tryAcquire('k')
        .then(
          (lock) => (lock ? 'acquired' : 'busy'),
          (error) => error,
        ),
    )
    const waiting = "SELECT FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"
    await until(async () => (await gate.query(waiting)).rowCount === requests.length, {
      description: 'the request waits to create the table',
    })
  }
  await gate.end()
  return Promise.all(requests)
}

describe('the default table', () => {
  test('is in public if the role may not create a schema, and other roles then use it there', async () => {
    const database = await postgres.createDatabase()
    const url = database.url(await database.createUser(['CREATE ON SCHEMA public']))
    expect((await startTogether(database, [url, database.url()])).sort()).toEqual(['acquired', 'busy'])
    expect(await listTables(database)).toEqual([PUBLIC])
    // The holder above would create a dropped table again, possibly as the other role.
    const other = await postgres.createDatabase()
    await createLocksmith({ url: other.url(await other.createUser(['CREATE ON SCHEMA public'])) }).acquire('k')
    expect(await createLocksmith({ url: other.url(), postgres: { create: false } }).tryAcquire('k')).toBeNull()
  })

  test.each(['read committed', 'serializable'])('is not created again by a role that cannot see it (%s)', async (isolation) => {
    const database = await postgres.createDatabase()
    await database.query(`ALTER DATABASE "${database.name}" SET default_transaction_isolation = '${isolation}'`)
    const url = database.url(await database.createUser(['CREATE ON SCHEMA public']))
    const [first, second] = await startTogether(database, [database.url(), url])
    expect(first).toBe('acquired')
    expect(second).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('GRANT USAGE ON SCHEMA "halocksmith"') })
    expect(await listTables(database)).toEqual([OWN])
    expect(await doctor(url)).toMatchObject([{ level: 'problem', what: expect.stringContaining('USAGE') }, { level: 'problem' }])
  })

  test('is created once through a transaction pooler, and no advisory lock remains', async ({ skip }) => {
    const bouncer = await startPgBouncer(postgres.server).catch((error) => skip(error.message))
    onTestFinished(() => bouncer.close())
    const database = await postgres.createDatabase()
    const url = database.url({ port: bouncer.port })
    expect((await startTogether(database, [url, url])).sort()).toEqual(['acquired', 'busy'])
    expect(await listTables(database)).toEqual([OWN])
    expect(await database.query("SELECT FROM pg_locks WHERE locktype = 'advisory'")).toEqual([])
  })

  test('is created again where it was dropped', async () => {
    const database = await createDatabaseWithTable(PUBLIC)
    const locksmith = createLocksmith({ url: database.url() })
    await locksmith.query()
    await database.query(`DROP TABLE ${PUBLIC}`)
    await locksmith.using('k', () => {})
    expect(await listTables(database)).toEqual([PUBLIC])
  })

  test('does not change where a role named halocksmith creates its own tables', async () => {
    const database = await postgres.createDatabase()
    const login = { user: 'halocksmith', password: 'secret' }
    await database.query(`CREATE ROLE halocksmith LOGIN PASSWORD 'secret'; ALTER DATABASE "${database.name}" OWNER TO halocksmith`)
    await database.query('GRANT CREATE ON SCHEMA public TO halocksmith')
    await createLocksmith({ url: database.url(login) }).using('k', () => {})
    expect(await database.query('SELECT current_schema()', [], login)).toEqual([{ current_schema: 'public' }])
  })
})

describe('a table option that names a default table', () => {
  test.each(['halocksmith', PUBLIC])('%s uses the existing default table, also that of 3.5.3', async (table) => {
    const database = await postgres.createDatabase()
    const url = database.url()
    const lock = await createReleased({ url }).acquire('k')
    expect(await createLocksmith({ url, postgres: { table } }).tryAcquire('k')).toBeNull()
    expect(await listTables(database)).toEqual([OWN])
    await lock.extend(60_000)
  })

  test('creates the table in public if it is first, where 3.5.3 finds it with and without the option', async () => {
    const database = await postgres.createDatabase()
    const url = database.url()
    await createLocksmith({ url, postgres: { table: 'halocksmith' } }).acquire('k')
    for (const table of [undefined, 'halocksmith']) expect(await createReleased({ url, postgres: { table } }).tryAcquire('k')).toBeNull()
    expect(await listTables(database)).toEqual([PUBLIC])
  })

  test.each([
    [undefined, PUBLIC],
    [PUBLIC, undefined],
    [OWN, PUBLIC],
  ])('%s and %s agree on one table if they start together', async (...tables) => {
    const database = await postgres.createDatabase()
    await database.query('CREATE SCHEMA halocksmith')
    expect((await startTogether(database, [database.url(), database.url()], tables)).sort()).toEqual(['acquired', 'busy'])
    expect(await listTables(database)).toHaveLength(1)
  })

  test(`${OWN} is not created beside ${PUBLIC}, and the advice works`, async () => {
    const database = await postgres.createDatabase()
    const url = database.url()
    await database.query('CREATE SCHEMA halocksmith')
    await createLocksmith({ url, postgres: { table: PUBLIC } }).acquire('k')
    const error = await createLocksmith({ url, postgres: { table: OWN } })
      .acquire('k')
      .catch((reason) => reason)
    expect(error).toMatchObject({ code: 'LOCK_OPTION' })
    expect(await listTables(database)).toEqual([PUBLIC])

    const [, table] = /table: '(.+?)'/.exec(error.message) ?? []
    expect(await createLocksmith({ url, postgres: { table } }).tryAcquire('k')).toBeNull()
  })

  test.each([OWN, PUBLIC])('%s selects the same table as in 3.5.3 if both exist', async (table) => {
    const database = await createDatabaseWithTable()
    const url = database.url()
    await createReleased({ url, postgres: { table: PUBLIC } }).query()
    const warnings = recordWarnings()
    await createReleased({ url, postgres: { table } }).acquire('k')
    expect(await createLocksmith({ url, postgres: { table } }).tryAcquire('k')).toBeNull()
    expect(warnings).toEqual([])
  })
})

test('if 3.5.3 creates a second table, a running process warns, switches to it and reports its locks as lost', async () => {
  const database = await postgres.createDatabase()
  const url = database.url()
  const warnings = recordWarnings()
  const running = createLocksmith({ url })
  const lock = await running.acquire('held before')
  await createReleased({ url, postgres: { table: PUBLIC } }).acquire('k')
  expect(await running.tryAcquire('k')).toBeNull()
  expect(warnings).toEqual(['TWO_TABLES'])
  await expect(lock.extend(60_000)).rejects.toMatchObject({ code: 'LOCK_LOST' })
  expect(await createLocksmith({ url }).tryAcquire('k')).toBeNull()
  expect(warnings.filter((code) => code === 'TWO_TABLES')).toHaveLength(2)
  expect(await doctor(url)).toMatchObject([{ level: 'problem', what: expect.stringContaining('two lock tables') }])
})

test('a role that loses its access to the schema public keeps locking, and still detects a second table there', async () => {
  const database = await createDatabaseWithTable()
  const locksmith = createLocksmith({ url: database.url(await database.createUser(GRANTS)) })
  const warnings = recordWarnings()
  const lock = await locksmith.acquire('held before')
  await database.query('REVOKE USAGE ON SCHEMA public FROM PUBLIC')
  await locksmith.using('k', () => {})
  await lock.extend(60_000)
  await createReleased({ url: database.url(), postgres: { table: PUBLIC } }).using('k', () => {})
  await expect(locksmith.tryAcquire('k')).rejects.toThrow('permission denied')
  expect(warnings).toContain('TWO_TABLES')
})

test('says to omit the quotes in the name of a schema', async () => {
  const locksmith = createLocksmith({ url: postgres.url, allowUnusualNames: true, postgres: { table: '"Tenant_A".halocksmith' } })
  await expectPermanentError(() => locksmith.acquire('k'), /Write it without them/)
})

describe('other roles', () => {
  test('get no access from default privileges for PUBLIC, or from incomplete ones', async () => {
    const database = await postgres.createDatabase()
    const { user } = await database.createUser()
    for (const grant of ['ALL ON TABLES TO PUBLIC', `ALL ON SCHEMAS TO PUBLIC, "${user}"`, `SELECT, INSERT, UPDATE ON TABLES TO "${user}"`])
      await database.query(`ALTER DEFAULT PRIVILEGES GRANT ${grant}`)
    for (const table of [undefined, "it's \\ $$"]) await createLocksmith({ url: database.url(), postgres: { table } }).using('k', () => {})
    const access = `SELECT has_schema_privilege($1, 'halocksmith', 'USAGE, CREATE') AS schema, count(*)::int AS tables,
      bool_or(has_table_privilege($1, oid, 'SELECT, INSERT, UPDATE, DELETE, TRUNCATE')) AS access
      FROM pg_class WHERE obj_description(oid, 'pg_class') LIKE 'halocksmith%'`
    expect(await database.query(access, [user])).toEqual([{ schema: false, tables: 2, access: false }])
  })

  test('get what locking needs only if they can log in, and default privileges would give them all of it', async () => {
    const database = await postgres.createDatabase()
    await database.query(`CREATE ROLE service LOGIN; CREATE ROLE web; CREATE ROLE billing LOGIN; CREATE SCHEMA invoices;
      ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON TABLES TO service, web;
      ALTER DEFAULT PRIVILEGES IN SCHEMA invoices GRANT ALL ON TABLES TO billing;
      ALTER DEFAULT PRIVILEGES FOR ROLE service GRANT ALL ON TABLES TO billing`)
    await createLocksmith({ url: database.url() }).using('k', () => {})
    const grants = await database.query(`SELECT grantee::regrole || ' ' || privilege_type AS text FROM pg_class, aclexplode(relacl)
      WHERE relname = 'halocksmith' AND grantee <> relowner ORDER BY 1`)
    expect(grants.map(({ text }) => text)).toEqual(['service DELETE', 'service INSERT', 'service SELECT', 'service UPDATE'])
  })

  test('are named in a warning if their pg_dump now fails, and both remedies work', async () => {
    const database = await postgres.createDatabase()
    const login = await database.createUser()
    await database.query(`ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO "${login.user}"; CREATE TABLE orders ()`)
    const dump = (...args: string[]) => spawnSync(join(`${findPostgres()}`, 'pg_dump'), [...args, database.url(login)]).status
    const warnings: string[] = []
    await createLocksmith({ url: database.url(), onWarning: ({ code, message }) => warnings.push(`${code} ${message}`) }).query()
    const flag = `--exclude-table=${OWN}`
    expect(warnings).toEqual([expect.stringMatching(`^BACKUP .*"${login.user}".* ${flag} `)])
    expect(await doctor(database.url())).toMatchObject([{ level: 'warning', what: expect.stringContaining('pg_dump') }])
    expect([dump(), dump(flag)]).toEqual([1, 0])
    await database.query(getStatement(warnings[0]))
    expect(dump()).toBe(0)
    expect(await doctor(database.url())).toMatchObject([{ level: 'note' }])
  })

  test('keep their access to an existing table, and doctor prints the statements that revoke it', async () => {
    const database = await createDatabaseWithTable(PUBLIC)
    const { user } = await database.createUser([`SELECT, UPDATE ON ${PUBLIC}`, 'pg_read_all_data'])
    await database.query(`CREATE ROLE anon; GRANT SELECT (state) ON ${PUBLIC} TO anon; GRANT DELETE ON ${PUBLIC} TO PUBLIC`)
    const findings = await doctor(database.url())
    expect(findings.map(({ level, what }) => `${level}: ${what.split('. ')[0]}`).sort()).toEqual([
      `note: role "${user}" can access the lock table as a member of pg_read_all_data`,
      `note: role "${user}" has privileges on the lock table: SELECT, UPDATE`,
      'warning: every role has privileges on the lock table: DELETE',
      'warning: role anon has privileges on the lock table: SELECT',
    ])
    for (const { what, remedy } of findings) await database.query(getStatement(remedy ?? what))
    expect(await doctor(database.url())).toEqual([])
  })
})

describe('row-level security', () => {
  test('fails requests and queries, also of a running process, until the statement in the message is run', async () => {
    const database = await createDatabaseWithTable()
    const url = database.url(await database.createUser(GRANTS))
    await createLocksmith({ url: database.url() }).acquire('k')
    const running = createLocksmith({ url })
    expect((await running.query()).held).toHaveLength(1)
    await database.query(`ALTER TABLE ${OWN} ENABLE ROW LEVEL SECURITY`)
    for (const call of [() => running.query(), () => running.query({ name: 'k' }), () => running.acquire('k')]) {
      await expectPermanentError(call, /row-level security/, /CREATE POLICY/)
    }
    const [finding] = await doctor(url)
    expect(finding).toMatchObject({ level: 'problem', what: expect.stringContaining('row-level security') })
    await database.query(getStatement(finding?.what))
    expect((await running.query()).held).toHaveLength(1)
    await running.using('other', () => {})
  })

  test('never grants a held lock that a policy hides', async () => {
    const database = await createDatabaseWithTable()
    const url = database.url(await database.createUser(GRANTS))
    const lock = await createLocksmith({ url: database.url() }).acquire('payroll')
    await database.query(`ALTER TABLE ${OWN} ENABLE ROW LEVEL SECURITY; CREATE POLICY a ON ${OWN} USING (name NOT LIKE '%payroll')`)
    await expectPermanentError(() => createLocksmith({ url }).acquire('payroll'), /row-level security/)
    expect(await lock.release()).toEqual({ released: true })
  })

  test('is accepted only while the policies admit every row with its prefix', async () => {
    const database = await createDatabaseWithTable()
    const login = await database.createUser(GRANTS)
    const locksmith = createLocksmith({ url: database.url(login) })
    await database.query(`ALTER TABLE ${OWN} ENABLE ROW LEVEL SECURITY`)
    const admitting = `CREATE POLICY a ON ${OWN} USING (current_user = '${login.user}')`
    for (const hiding of [
      `ALTER POLICY a ON ${OWN} USING (name LIKE 'other:%')`,
      `ALTER POLICY a ON ${OWN} TO postgres`,
      `DROP POLICY a ON ${OWN}; CREATE POLICY a ON ${OWN} FOR SELECT USING (true)`,
      `CREATE POLICY b ON ${OWN} AS RESTRICTIVE USING (part = 0)`,
    ]) {
      await database.query(`DROP POLICY IF EXISTS a ON ${OWN}; ${admitting}`)
      await locksmith.using('k', () => {})
      await database.query(hiding)
      await expectPermanentError(() => locksmith.acquire('k'), /row-level security/)
    }
  })
})
