import { expect, test, vi } from 'vitest'
import { LockTable } from '../../../src/store/postgres/table/lock-table.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { useCli } from '../../support/processes/cli.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { expectPermanentError } from '../../support/servers/postgres-locks.js'
import { expectExclusion } from '../../support/store/altered-table.js'

/** What the store assumes about its table, for a role with the documented privileges. */

const postgres = usePostgres()
const create = useLocksmiths()
const { call } = useCli({ url: '' })

const TABLE = 'halocksmith.halocksmith'
const alter = (change: string) => `ALTER TABLE ${TABLE} ${change}`
const rekey = (change: string) => alter(`DROP CONSTRAINT halocksmith_pkey, ${change}`)
const trigger = (
  when: string,
  body: string,
) => `CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN ${body}; RETURN NEW; END $$;
  CREATE TRIGGER t ${when} ON ${TABLE} FOR EACH ROW EXECUTE FUNCTION f()`
const replace = (sql: string) => `${alter('RENAME TO base')}; ${sql}`
const partition = (kind = '') =>
  replace(`CREATE TABLE ${TABLE} (LIKE halocksmith.base INCLUDING INDEXES) PARTITION BY HASH (name);
    ${[0, 1].map((i) => `CREATE ${kind} TABLE p${i} PARTITION OF ${TABLE} FOR VALUES WITH (MODULUS 2, REMAINDER ${i})`).join(';')}`)
const ADD_ID = 'ADD id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY'
const CHILD = `CREATE TABLE child () INHERITS (${TABLE})`
const HIDE_COLUMNS = 'REVOKE SELECT ON pg_attribute FROM PUBLIC'
const DENY_PLPGSQL = 'REVOKE USAGE ON LANGUAGE plpgsql FROM PUBLIC'
const [NO_KEY, CHANGED] = [/needs a unique key on \(name, part\)/, /does not keep the rows/]

async function createTable(change: string) {
  const database = await postgres.createDatabase()
  const owner = create({ url: database.url() })
  await owner.query()
  await owner.close()
  await database.query(change)
  const url = database.url(await database.createUser(['USAGE ON SCHEMA halocksmith', `SELECT, INSERT, UPDATE, DELETE ON ${TABLE}`]))
  return { database, url }
}

test.each([
  ['an ID beside a unique name', rekey(`${ADD_ID}, ADD UNIQUE (part, name)`)],
  ['other wide types', alter('ALTER name TYPE varchar(200), ALTER part TYPE int, ALTER number TYPE numeric, ALTER ends_ms TYPE numeric')],
  ['partitions by name', partition()],
  ['a view', replace(`CREATE VIEW ${TABLE} AS SELECT * FROM halocksmith.base`)],
  ['no access to pg_attribute', HIDE_COLUMNS],
  ['no access to pg_index', 'REVOKE SELECT ON pg_index FROM PUBLIC'],
  ['no access to pg_postmaster_start_time()', 'REVOKE EXECUTE ON FUNCTION pg_postmaster_start_time() FROM PUBLIC'],
  ['partitions and no access to PL/pgSQL', `${partition()}; ${DENY_PLPGSQL}`],
  ['partitions and no PL/pgSQL', `${partition()}; DROP EXTENSION plpgsql`],
  ['an empty child table', CHILD],
  ['a trigger for another column', `${alter('ADD changed timestamptz')}; ${trigger('BEFORE INSERT OR UPDATE', 'NEW.changed = now()')}`],
])('locks with %s', async (_, change) => {
  const { database, url } = await createTable(change)
  await expectExclusion(create({ url }), create({ url }))
  expect(await database.query(`SELECT name FROM ${TABLE} WHERE name LIKE '%Probe%'`)).toEqual([])
})

test.each<[string, string, RegExp]>([
  ['an ID instead of a unique name', rekey(ADD_ID), NO_KEY],
  ['a deferrable key', rekey('ADD PRIMARY KEY (name, part) DEFERRABLE'), NO_KEY],
  ['rows in a child table', `${CHILD}; INSERT INTO child VALUES ('old', 0, 1)`, /NO INHERIT/],
  ['a rounded expiry', alter('ALTER ends_ms TYPE real'), CHANGED],
  ['a rounded expiry and no access to pg_attribute', `${alter('ALTER ends_ms TYPE real')}; ${HIDE_COLUMNS}`, CHANGED],
  ['no unique name and no access to PL/pgSQL', `${rekey(ADD_ID)}; ${DENY_PLPGSQL}`, /unexpected definition/],
  ['a rounded version', alter('ALTER number TYPE real'), CHANGED],
  ['a narrow version', alter('ALTER number TYPE int'), /rejected a value.*out of range/],
  ['padded names', alter('ALTER name TYPE char(200)'), CHANGED],
  ['a short state', alter('ALTER state TYPE varchar(20)'), /rejected a value.*too long/],
  ['a missing column', alter('DROP queue'), /unexpected definition/],
  ['a trigger that changes names', trigger('BEFORE INSERT', 'NEW.name = NEW.name || random()'), CHANGED],
  ['a trigger that keeps the old state', trigger('BEFORE UPDATE', 'NEW.state = OLD.state'), CHANGED],
  ['a trigger that deletes rows', trigger('AFTER INSERT', `DELETE FROM ${TABLE}`), CHANGED],
  ['a rule', `CREATE RULE r AS ON INSERT TO ${TABLE} DO INSTEAD NOTHING`, CHANGED],
])('rejects requests with %s', async (_, change, message) => {
  const { url } = await createTable(change)
  await expectPermanentError(() => create({ url }).acquire('k'), message)
})

test.each([
  ['an unlogged table', alter('SET UNLOGGED')],
  ['unlogged partitions', partition('UNLOGGED')],
  ['an unlogged table that the role cannot probe', `${alter('SET UNLOGGED')}; ${HIDE_COLUMNS}; ${DENY_PLPGSQL}`],
])('locks with %s, which doctor reports', async (_, change) => {
  const { url } = await createTable(change)
  const onWarning = vi.fn()
  await expectExclusion(create({ url, onWarning }), create({ url, onWarning() {} }))
  expect(onWarning).not.toHaveBeenCalled()
  const { code, out } = await call('doctor', '--url', url)
  expect([code, out.match(/is\s+unlogged/g)?.length]).toEqual([0, 1])
  expect(await call('run', '--url', url, 'job', '--', 'true')).toMatchObject({ code: 0, err: '' })
})

test('rejects only a name that the collation equates with a held one', async ({ skip }) => {
  const collations = await postgres.server.query("SELECT 1 FROM pg_collation WHERE collprovider = 'i' LIMIT 1")
  skip(collations.length === 0, 'not applicable: a server without ICU has no nondeterministic collations')
  const { url } = await createTable(`CREATE COLLATION nocase (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
    ${alter('ALTER name TYPE text COLLATE nocase')}`)
  await expectExclusion(create({ url }), create({ url }))
  const lock = await create({ url }).acquire('k')
  await expectPermanentError(() => create({ url }).acquire('K'), /collation/)
  await lock.extend()
})

test('prunes no held lock that has the position of an expired one in another partition', async () => {
  const { database, url } = await createTable(partition())
  await create({ url }).acquire('k')
  await database.query(`INSERT INTO ${TABLE} SELECT i, 0, 1, '{}', NULL, 0 FROM generate_series(1, 50) AS i`)
  await database.query(new LockTable({ schema: 'halocksmith', name: 'halocksmith', createsSchema: false }).buildPruneSql(0, 200))
  const names = (await database.query(`SELECT name FROM ${TABLE} WHERE part = 0`)).map(({ name }) => name)
  expect(names.sort()).toEqual(['__halocksmith:\\u0001grace', '__halocksmith:k'])
  expect(await create({ url }).tryAcquire('k')).toBeNull()
})

test('doctor reports an unusable table', async () => {
  const { url } = await createTable(rekey(ADD_ID))
  expect(await call('doctor', '--url', url)).toMatchObject({ code: 2, out: expect.stringMatching(/unique\s+key/) })
})
