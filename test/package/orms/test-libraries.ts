import { cp, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { beforeAll, expect, inject, test } from 'vitest'
import { restartGracefully, runThroughRestarts } from '../../docs/restart-service.js'
import { getGuideExample, getGuideSection } from '../../support/guides.js'
import type { TestPostgres } from '../../support/servers/postgres.js'
import { createProject } from '../project.js'
import { requirePostgres } from '../required-servers.js'
import { runWithEnv } from '../run.js'
import { LIBRARIES, type Library } from './libraries.js'

const TABLE = getGuideSection('orms', 'Libraries')
/**
 * The code in each row of the table of libraries, except for the rows that link to another database. Prisma 8 needs an installation of its
 * own, and is in `test/stores/postgres/guard/libraries.matrix.test.ts`.
 */
const ROWS = new Map(
  Array.from(
    TABLE.matchAll(/^\| ([\w.-]+)(?: \d+ or earlier)? \| `(\{.*?\})`.* \| `(.*?guard\(.*?)`/gm),
    ([, name = '', options = '', line = '']) => [name, { options, line }],
  ),
)
/** The documented grants and policy. */
const STATEMENTS = Array.from(getGuideSection('fencing', 'Privileges').matchAll(/^```sql\n([\s\S]*?)^```/gm), ([, code]) => code)

/** The documented listeners of `pool`. */
const [LISTENERS] = /^const logError.*\n(pool\.on.*\n)+/m.exec(getGuideExample('postgres', 'Existing clients'))!

let databaseCount = 0

/** Resolves to the URL of an empty database. */
export async function createDatabaseUrl({ server }: TestPostgres): Promise<string> {
  const database = `orm${databaseCount++}`
  await server.query(`CREATE DATABASE ${database}`)
  return server.url({ database })
}

/** Returns the module that scenarios.mjs imports. Its transactions run the documented line, with the test's work in place of `guard()`. */
function createModule(name: string, { row = name, connect, query, root, close, wrap = (line) => line }: Library): string {
  const { options, line } = ROWS.get(row)!
  return `const url = process.env.DATABASE_URL
    ${connect}
    export const options = ${options}
    const run = (guard, lock) => ${wrap(line)}
    export const transaction = (work) => run((_, tx) => work(tx))
    export const query = async (tx, text) => ${query}
    export const root = ${root}
    export const close = () => ${close}`
}

/** Returns the code that the section "Lost connections" tells the user of a library to add. */
function getListeners(name: string): string {
  const rows = getGuideSection('orms', 'Lost connections').matchAll(/^\| (.*) \| Add .*/gm)
  const needsListeners = [...rows].some(([, names = '']) => names.split(', ').includes(name.replace(/, with .*/, '')))
  return needsListeners ? LISTENERS.replaceAll('pool.', 'options.client.') : ''
}

const inEachForm = (tickets: number[]) =>
  Object.fromEntries(
    ['inside', 'around'].flatMap((form) =>
      ['READ COMMITTED', 'REPEATABLE READ', 'SERIALIZABLE'].map((level) => [`${form}, ${level}`, tickets]),
    ),
  )

const EXPECTED = {
  tickets: inEachForm([1, 2, 3, 4]),
  beforeCommit: [null, null],
  oldSnapshot: expect.stringMatching(/^LOCK_LOST: .*snapshot/),
  readOnly: expect.stringMatching(/^LOCK_OPTION: .*read-only/),
  notTransaction: expect.stringMatching(/^LOCK_OPTION: .*must be an open transaction/),
  noPrivileges: expect.stringMatching(/^LOCK_UNAVAILABLE: .*GRANT SELECT, UPDATE/),
  withPrivileges: 'committed',
  noPolicy: expect.stringMatching(/^LOCK_UNAVAILABLE: .*row-level security/),
  withPolicy: 'committed',
  lost: expect.stringMatching(/^LOCK_LOST: /),
}

/** Declares a test for each library that belongs to the tier. */
export function testLibraries(tier: 'ci' | 'matrix'): void {
  // Without fsync, a grace period would follow a restart.
  const postgres = requirePostgres({ settings: { fsync: 'on' } })
  beforeAll(async () => void (await postgres.server.query('CREATE ROLE app')))
  const libraries = Object.entries(LIBRARIES)

  test('every row of the documented table is tested', () => {
    expect([...new Set(libraries.map(([name, { row = name }]) => row))]).toEqual([...ROWS.keys()])
  })

  test.for(libraries.filter(([, { ci }]) => (ci ? 'ci' : 'matrix') === tier))('%s', async ([name, library]) => {
    const project = await createProject(inject('app'), ['pg', ...library.packages])
    await writeFile(join(project, 'library.mjs'), createModule(name, library))
    await cp(new URL('scenarios.mjs', import.meta.url), join(project, 'scenarios.mjs'))
    const env = { DATABASE_URL: await createDatabaseUrl(postgres) }
    const output = await runWithEnv(env, project, inject('runtimes')['Node.js 24'], 'scenarios.mjs', JSON.stringify(STATEMENTS))
    expect(JSON.parse(output)).toEqual(EXPECTED)
  })

  if (tier === 'ci') return

  test.for(libraries)('%s survives restarts of the server', async ([name, library]) => {
    await postgres.run('DROP SCHEMA IF EXISTS halocksmith CASCADE', 'DROP TABLE IF EXISTS sales', 'CREATE TABLE sales (id integer)')
    const outcomes = await runThroughRestarts({
      dir: await createProject(inject('app'), ['pg', ...library.packages]),
      setup: `import { createLocksmith } from 'halocksmith'
        import { guard } from 'halocksmith/fence'
        ${createModule(name, library)}
        ${getListeners(name)}
        const locksmith = createLocksmith(options)`,
      request: `await locksmith.using('sales', (lock) => transaction(async (tx) => {
        await guard(lock, tx)
        await interrupt()
        await query(tx, 'INSERT INTO sales VALUES (1)')
      }))`,
      teardown: `await locksmith.close(); ${library.leaksLostConnection ? 'void' : 'await'} close()`,
      env: { DATABASE_URL: postgres.url },
      execPath: inject('runtimes')['Node.js 24'],
      restartServer: () => restartGracefully(postgres.server, 'SIGINT'),
    })
    const interrupted = expect.stringMatching(/^rejected/)
    expect(outcomes).toEqual({ first: 'resolved', afterIdleRestart: 'resolved', interrupted, last: 'resolved' })
    expect(await postgres.run('SELECT count(*) FROM sales')).toEqual(['3'])
  })

  test('the documented example commits its write', async () => {
    await postgres.run('CREATE TABLE stock (id integer, amount integer)', 'INSERT INTO stock VALUES (7, 10)')
    const project = await createProject(inject('app'), ['pg', 'drizzle-orm'])
    await writeFile(join(project, 'example.mjs'), getGuideExample('orms', 'A guarded transaction'))
    expect(await runWithEnv({ DATABASE_URL: postgres.url }, project, inject('runtimes')['Node.js 24'], 'example.mjs')).toBe('Committed\n')
    expect(await postgres.run('SELECT * FROM stock')).toEqual(['7|9'])
  })
}
