/**
 * Produces each message that advises a command, runs the command as it is printed, and checks the effect. The prefix is not the default, the
 * names need quotes, and `REDIS_URL` selects another server.
 */

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, type TestContext, test } from 'vitest'
import { findPostgres } from '../../scripts/servers/postgres-server.mjs'
import { hasTerminal, Terminal } from '../../scripts/terminal.mjs'
import { createRateLimiter } from '../../src/rate-limit/index.js'
import { readProcFile } from '../../src/util/process/proc-file.js'
import { send } from '../support/dashboard/http.js'
import { RemoteDatabase } from '../support/file/remote-database.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { getRejection, useLocksmiths } from '../support/locksmiths.js'
import { CLI_MAIN, useCli } from '../support/processes/cli.js'
import { useWorkers } from '../support/processes/processes.js'
import { usePostgres } from '../support/servers/postgres.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'
import { projectFiles } from '../tidy/project-files.js'
import { FOLLOWED_ELSEWHERE, findCommands, hasCommand, NOT_FOLLOWED, type Source } from './advice-sources.js'

const NAME = `-it's "ü" $(echo a) \\ !b *`
const PREFIX = "--app's prefix:"
const PASSWORD = 'not-for-logs'
const DAILY = { everyMs: 86_400_000 }
const STORE = '--url "$LOCKS_URL" --prefix="$PREFIX"'
/** A schema and a table, as an option and in SQL. */
const [TABLE, SQL_TABLE] = ["My app.lock's", `"My app"."lock's"`]

const [redis, otherRedis, postgres] = [useRedis(), useRedis(), usePostgres()]
/** A user without a password accepts any. */
const getUrl = () => `redis://default:${PASSWORD}@127.0.0.1:${redis.port}`
const getEnv = () => ({ HALOCKSMITH_URL: '', REDIS_URL: otherRedis.url, LOCKS_URL: getUrl(), NAME, PREFIX, TABLE })
const createLocksmith = useLocksmiths(() => ({ url: getUrl(), prefix: PREFIX }))
const cli = useCli(otherRedis)
useWorkers()

/** Resolves to all output of a line of bash. */
async function shell(line: string, env = {}): Promise<string> {
  const { out, err } = await cli.shell(line, { env: { ...getEnv(), ...env } }).exited
  expect(out + err).not.toContain(PASSWORD)
  return out + err
}

function extract(output: string, pattern = /\bhalocksmith [a-z]+ .*/): string {
  expect(output).toMatch(pattern)
  return pattern.exec(output)![0]
}

const getAdvice = async (line: string, env = {}) => extract(await shell(line, env))

function typeInTerminal({ skip }: TestContext, line: string, columns = 200, rows = 24): Terminal {
  skip(!hasTerminal(), 'tmux is not installed')
  const terminal = new Terminal({ ...getEnv(), LC_ALL: 'C.UTF-8' }, columns, rows)
  onTestFinished(() => terminal.close())
  terminal.type(`${line}; echo "code $?"`, 'Enter')
  return terminal
}

/** Runs a line in a terminal, and answers any prompt with yes. Resolves to the screen. */
async function confirm(context: TestContext, line: string): Promise<string> {
  const terminal = typeInTerminal(context, line)
  if ((await terminal.shows(/\[y\/N\]|^code \d/m)).includes('[y/N]')) terminal.type('y', 'Enter')
  return terminal.shows(/^code \d/m)
}

/** Runs a program that has a `locksmith`. */
function runProgram(code: string): Promise<string> {
  const setup = "const locksmith = require('halocksmith').createLocksmith({ url: process.env.LOCKS_URL, prefix: process.env.PREFIX })"
  return shell(`"${process.execPath}" -e "$CODE"`, { CODE: `${setup}; ${code}` })
}

const abandonLock = () => runProgram('locksmith.acquire(process.env.NAME, { ttlMs: 600_000 }).then(() => process.kill(process.pid, 9))')
const getHolders = async () => (await createLocksmith().query({ name: NAME })).held

async function pauseLimiter() {
  const limiter = createRateLimiter(createLocksmith(), NAME, { windowMs: 3_600_000, maxCalls: 5, maxWeight: 9 })
  await limiter.using({ weight: 4 }, () => {})
  await limiter.pause(600_000)
  return limiter
}

async function followReset(context: TestContext, line: string): Promise<void> {
  const limiter = await pauseLimiter()
  await confirm(context, await getAdvice(line))
  expect(await limiter.status()).toEqual({ calls: 0, weight: 0, waiting: 0, retryAfterMs: 0 })
}

/** @param env is missing in the shell that follows the advice */
async function followForget(line: string, env = {}, locksmith = createLocksmith(), edit = (advice: string) => advice): Promise<void> {
  await locksmith.once(NAME, DAILY, () => {})
  await shell(edit(await getAdvice(line, env)))
  expect(await locksmith.tryOnce(NAME, DAILY, () => {})).toMatchObject({ ran: true })
}

/** Resolves to a function that asks a new dashboard to release the lock. */
async function startDashboard(...flags: string[]) {
  const url = await cli.start(['dashboard', '--port=0', '--url', getUrl(), `--prefix=${PREFIX}`, ...flags]).waitForOutput(/http:\S+\//)
  const query = new URLSearchParams({ name: NAME, holder: `${(await getHolders())[0]?.fencingToken}` })
  return (headers = {}) => send(`${url}release.json?${query}`, { 'x-halocksmith': 'release', ...headers }, 'POST')
}

/** Creates a lock table and a role that can use it, and applies a change, in which `$ROLE` is that role. */
async function createTable(change: string) {
  const database = await postgres.createDatabase()
  await database.query('CREATE SCHEMA "My app"')
  await createLocksmith({ url: database.url(), postgres: { table: TABLE } }).query()
  const login = await database.createUser(['USAGE ON SCHEMA "My app"', `SELECT, INSERT, UPDATE, DELETE ON ${SQL_TABLE}`], PASSWORD)
  await database.query(change.replaceAll('$ROLE', `"${login.user}"`))
  const doctor = () => shell(`halocksmith doctor ${STORE} --table "$TABLE"`, { LOCKS_URL: database.url(login) })
  return { database, login, doctor }
}

/** Runs the statements that `doctor` prints after a change of a PostgreSQL database, and expects it to print no further ones. */
const followSql =
  (change: string, pattern = /(?<=run: ).*/g, placeholders: Record<string, string> = {}) =>
  async () => {
    const { database, login, doctor } = await createTable(change)
    const statements = (await doctor()).match(pattern) ?? []
    expect(statements).not.toEqual([])
    const values = Object.entries({ role_that_locks: `"${login.user}"`, ...placeholders })
    for (const sql of statements) await database.query(values.reduce((text, [from, to]) => text.replaceAll(from, to), sql))
    const report = await doctor()
    expect(report).toContain('acquired and released a test lock')
    expect(report).not.toMatch(pattern)
  }

interface Advice {
  readonly title: string
  readonly sources: readonly Source[]
  follow(context: TestContext): Promise<void>
}

const FORGET: Source[] = [['cli/commands/list.ts', 'To run it sooner']]
const RELEASE: Source[] = [['cli/commands/doctor/locks.ts', 'To release it now']]
const SEPARATOR: Source[] = [['cli/args/run-args.ts', 'missing -- before the command']]

const ADVICE: readonly Advice[] = [
  { title: 'show: forget', sources: FORGET, follow: () => followForget(`halocksmith show ${STORE} -- "$NAME"`) },
  {
    title: 'show: forget, with --nodes',
    sources: FORGET,
    follow: () => followForget(`halocksmith show --nodes 127.0.0.1:${redis.port} --prefix="$PREFIX" -- "$NAME"`),
  },
  {
    title: 'show: forget, in another working directory',
    sources: FORGET,
    follow() {
      const dir = createTempDir()
      const locksmith = createLocksmith({ url: `file:${dir}/my %41 locks`, prefix: PREFIX })
      return followForget(`cd "${dir}" && halocksmith show ${STORE} -- "$NAME"`, { LOCKS_URL: 'file:my %41 locks' }, locksmith)
    },
  },
  {
    title: 'show: forget, from a working directory with an unusual name',
    sources: FORGET,
    follow() {
      const dir = join(createTempDir(), '$x #y')
      const locksmith = createLocksmith({ url: `file:${dir}/locks`, prefix: PREFIX, allowUnusualNames: true })
      return followForget(`cd '${dir}' && halocksmith show ${STORE} -- "$NAME"`, { LOCKS_URL: 'file:locks' }, locksmith)
    },
  },
  {
    title: 'show: forget, with --allow-unusual-names',
    sources: FORGET,
    follow() {
      const locksmith = createLocksmith({ prefix: '"shop"', allowUnusualNames: true })
      return followForget(`halocksmith show ${STORE} --allow-unusual-names -- "$NAME"`, { PREFIX: '"shop"' }, locksmith)
    },
  },
  {
    title: 'show: forget, with --table and a placeholder for the URL',
    sources: FORGET,
    async follow() {
      const { database, login } = await createTable('')
      const url = database.url(login)
      const locksmith = createLocksmith({ url, prefix: PREFIX, postgres: { table: TABLE } })
      const line = `echo '${url}' | halocksmith show --url - --prefix="$PREFIX" --table "$TABLE" -- "$NAME"`
      await followForget(line, {}, locksmith, (advice) => advice.replace('<url>', url))
    },
  },
  {
    title: 'run: forget, outside the environment of the crontab',
    sources: FORGET,
    follow: () =>
      followForget('halocksmith run --verbose --prefix="$PREFIX" --every 24h -- "$NAME" -- true', { HALOCKSMITH_URL: redis.url }),
  },
  {
    title: 'run: forget is rejected while its variable or placeholder has no value',
    sources: FORGET,
    async follow() {
      await createLocksmith().once(NAME, DAILY, () => {})
      for (const flags of ['', `--url ${getUrl()}/0`, `--nodes ${getUrl()}/0`]) {
        const env = { LOCKS_URL: '', HALOCKSMITH_URL: getUrl() }
        const advice = await getAdvice(`halocksmith run ${flags} --verbose --prefix="$PREFIX" --every 24h -- "$NAME" -- true`, env)
        expect(await shell(`${advice}; echo "code $?"`)).toMatch(/^code 64\nhalocksmith: --(url|nodes) /)
      }
    },
  },
  {
    title: 'show: the rate limiter of a lock',
    sources: [['cli/commands/list.ts', 'To see its state']],
    async follow() {
      await pauseLimiter()
      expect(await shell(await getAdvice(`halocksmith show ${STORE} -- "$NAME:calls"`))).toContain(`${NAME}: 1 of 5 calls`)
    },
  },
  {
    title: 'top: all holders, unless the command would be truncated',
    sources: [['cli/commands/top.ts', 'To see all']],
    async follow(context) {
      const semaphore = createLocksmith().semaphore(NAME, 6)
      const locks = await Promise.all(Array.from({ length: 6 }, () => semaphore.acquire()))
      const showDetails = async (columns: number) => {
        const terminal = typeInTerminal(context, `halocksmith top ${STORE}`, columns, 8)
        await terminal.shows(/q quit/)
        terminal.type('Enter')
        return terminal.shows(/^and \d more[\s\S]*esc back/m)
      }
      const output = await shell(extract(await showDetails(200)))
      for (const { fencingToken } of locks) expect(output).toContain(fencingToken)
      expect(await showDetails(60)).not.toContain('halocksmith show')
    },
  },
  {
    title: 'release: reset a rate limiter',
    sources: [['cli/commands/release.ts', 'To reset the rate limiter']],
    follow: (context) => followReset(context, `halocksmith release --yes ${STORE} -- "$NAME"`),
  },
  {
    title: 'release: end the other pause',
    sources: [['cli/commands/release.ts', 'To end all']],
    follow: (context) => followReset(context, `halocksmith release --yes ${STORE} -- "$NAME:calls"`),
  },
  ...['release --yes STORE -- "$NAME"', 'release --yes STORE -- "$NAME:calls"', 'reset --yes STORE -- "$NAME"'].map(
    (command): Advice => ({
      title: `${command}: free the slots of calls that hang`,
      sources: [['cli/commands/list.ts', 'free their slots']],
      async follow(context) {
        const locksmith = createLocksmith({ onWarning() {} })
        const limiter = createRateLimiter(locksmith, NAME, { windowMs: 3_600_000, maxCalls: 5, concurrency: 1 })
        await new Promise((started) => void limiter.using(() => new Promise(() => started(undefined))))
        await until(async () => (await locksmith.query({ name: `${NAME}:calls` })).held.every(({ heldMs = 0 }) => heldMs >= 2_000), {
          timeoutMs: 20_000,
          intervalMs: 100,
        })
        await confirm(context, await getAdvice(`halocksmith ${command.replace('STORE', STORE)}`))
        expect(await limiter.tryUsing(() => {})).toMatchObject({ ran: true })
      },
    }),
  ),
  {
    title: 'release: list the holders',
    sources: [['cli/commands/release.ts', 'To list the holders']],
    async follow() {
      const lock = await createLocksmith().acquire(NAME)
      expect(await shell(await getAdvice(`halocksmith release --yes --holder nobody ${STORE} -- "$NAME"`))).toContain(lock.fencingToken)
    },
  },
  {
    title: 'doctor: release an abandoned lock',
    sources: RELEASE,
    async follow(context) {
      await abandonLock()
      await confirm(context, await getAdvice(`halocksmith doctor ${STORE}`))
      expect(await getHolders()).toEqual([])
    },
  },
  {
    title: 'doctor: the release leaves the next holder alone',
    sources: RELEASE,
    async follow(context) {
      await abandonLock()
      const advice = await getAdvice(`halocksmith doctor ${STORE}`)
      // Stands for the end of the lease.
      await createLocksmith().forceRelease(NAME)
      const next = await createLocksmith().acquire(NAME)
      expect(await confirm(context, advice)).toContain('no holder matches')
      expect(await getHolders()).toMatchObject([{ fencingToken: next.fencingToken }])
    },
  },
  {
    title: 'run: a missing --',
    sources: SEPARATOR,
    async follow() {
      const advice = await getAdvice(`halocksmith run -n --every 24h ${STORE} "job$NAME" printenv HALOCKSMITH_NAME`)
      expect([await shell(advice), await shell(advice)]).toEqual([`job${NAME}\n`, ''])
      expect(await createLocksmith().forget(`job${NAME}`)).toBe(true)
    },
  },
  {
    title: 'run: a missing -- before a command with its own options and --',
    sources: SEPARATOR,
    async follow() {
      expect(await shell(await getAdvice(`halocksmith run ${STORE} job echo a -s -- "$NAME"`))).toBe(`a -s -- ${NAME}\n`)
    },
  },
  {
    title: 'run: a missing -- before a command with a password',
    sources: SEPARATOR,
    async follow() {
      const line = `halocksmith run ${STORE} job sh -c 'test "$0" = "$LOCKS_URL" && echo same' "$LOCKS_URL"`
      expect(await shell(await getAdvice(line))).toBe('same\n')
    },
  },
  {
    title: 'hold: --pid behind a wrapper',
    sources: [['cli/process/calling-process.ts', 'add --pid']],
    async follow() {
      const hold = (flag = '') =>
        `timeout 50 "${process.execPath}" "${CLI_MAIN}" hold ${flag} --url ${redis.url} --prefix="$PREFIX" -- "$NAME"`
      const flag = extract(await shell(hold()), /(?<=add ).*/)
      expect(await shell(`${hold(flag)} && halocksmith run -n ${STORE} -- "$NAME" -- true; exit`)).toContain('is busy')
    },
  },
  {
    title: '--help and its examples',
    sources: [
      ['cli/program.ts', 'Run halocksmith --help'],
      ['cli/commands.ts', 'Run halocksmith --help'],
      ['cli/output/help.ts', '# one at a time'],
      ['cli/output/help.ts', '# once per day'],
      ['cli/output/help.ts', '# list holders'],
    ],
    async follow() {
      const command = extract(await shell('halocksmith'), /halocksmith --\w+/)
      expect(await shell('halocksmith nonsense')).toContain(command)
      const examples = extract(await shell(command), /^ {2}export .*\n( {2}halocksmith .*\n)+/m)
      const dir = createTempDir()
      for (const job of ['backup', 'report']) writeFileSync(join(dir, `${job}.sh`), `#!/bin/sh\necho ${job}`, { mode: 0o755 })
      expect(await shell(`cd "${dir}"\n${examples}`, { HOME: dir })).toMatch(/^backup\nreport\nno locks.*\n$/)
      // Behind a run that hangs, the next one ends with a message.
      const locksmith = createLocksmith({ url: otherRedis.url })
      await using _ = await locksmith.acquire('report')
      const nextRun = extract(examples, /.*--every.*--wait 2h.*/).replace('2h', '2s')
      expect(await shell(nextRun, { HALOCKSMITH_URL: otherRedis.url })).toContain('"report"')
    },
  },
  {
    title: 'library: resume a stopped writer of SQLite',
    sources: [['store/sqlite/database/blocking-writer.ts', 'kill -CONT']],
    async follow({ skip }) {
      const dir = createTempDir()
      const locksmith = createLocksmith({ url: `file:${dir}`, prefix: PREFIX })
      await locksmith.query()
      const writer = new RemoteDatabase(join(dir, 'locks.db'))
      await writer.run('BEGIN IMMEDIATE')
      skip(!readProcFile('locks').includes(` ${writer.process.pid} `), 'not applicable: the system does not list file locks')
      await writer.process.pause()
      const { message } = await getRejection(locksmith.tryAcquire(NAME))
      await shell(extract(message, /kill [^)]*/))
      await writer.run('COMMIT')
      await locksmith.using(NAME, () => {})
    },
  },
  {
    title: 'dashboard: the options and the header that a release needs',
    sources: [
      ['dashboard/dashboard.ts', 'pass --allow-release'],
      ['dashboard/dashboard.ts', 'proxy_set_header'],
      ['dashboard/host-names.ts', 'to --allow-host'],
    ],
    async follow() {
      await createLocksmith().acquire(NAME, { owner: 'run', ttlMs: 600_000 })
      const [host, origin] = ['locks.example', 'http://locks.example']
      const rejected = await startDashboard()
      const flags = [await rejected(), await rejected({ host })].map(({ text }) => extract(text, /--[\w-]+/))
      const release = await startDashboard(...flags, host)
      const { text } = await release({ origin })
      expect(text).toContain('proxy_set_header Host')
      // Such a command would lack the store and the holder.
      expect(text).not.toContain('halocksmith release')
      await release({ origin, host })
      expect(await getHolders()).toEqual([])
    },
  },
  {
    title: 'PostgreSQL: create the table',
    sources: [
      ['store/postgres/failures.ts', 'have the database owner run'],
      ['store/postgres/table/table-definition.ts', 'TO role_that_locks'],
    ],
    follow: followSql('DROP SCHEMA "My app" CASCADE', /(?<=run:\n).*TO role_that_locks/gs),
  },
  {
    title: 'PostgreSQL: grant privileges',
    sources: [
      ['cli/commands/doctor/postgres/checks.ts', 'GRANT SELECT ON pg_stat_replication'],
      ['cli/commands/doctor/postgres/table.ts', 'schema owner run: GRANT'],
      ['cli/commands/doctor/postgres/table.ts', 'table owner run: GRANT'],
    ],
    follow: followSql(`REVOKE USAGE ON SCHEMA "My app" FROM $ROLE; REVOKE INSERT, DELETE ON ${SQL_TABLE} FROM $ROLE;
      REVOKE SELECT ON pg_stat_replication, pg_replication_slots FROM PUBLIC`),
  },
  {
    title: 'PostgreSQL: revoke privileges',
    sources: [['cli/commands/doctor/postgres/table.ts', 'run: REVOKE']],
    follow: followSql(`CREATE ROLE "Web API" IN ROLE pg_read_all_data; GRANT SELECT ON ${SQL_TABLE} TO "Web API"`),
  },
  {
    title: 'PostgreSQL: create a policy',
    sources: [['store/postgres/table/row-security.ts', 'CREATE POLICY']],
    follow: followSql(`ALTER TABLE ${SQL_TABLE} ENABLE ROW LEVEL SECURITY`),
  },
  {
    title: 'PostgreSQL: disable row-level security',
    sources: [['store/postgres/table/row-security.ts', 'DISABLE ROW LEVEL SECURITY']],
    follow: followSql(`ALTER TABLE ${SQL_TABLE} ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON ${SQL_TABLE} AS RESTRICTIVE USING (false)`),
  },
  {
    title: 'PostgreSQL: make the table logged',
    sources: [['store/postgres/table/unlogged-table.ts', 'SET LOGGED']],
    follow: followSql(`ALTER TABLE ${SQL_TABLE} SET UNLOGGED`, /ALTER .* LOGGED/g, { '…': SQL_TABLE }),
  },
  {
    title: 'PostgreSQL: detach a child table',
    sources: [['store/postgres/table/table-probe.ts', 'NO INHERIT']],
    follow: followSql(
      `CREATE TABLE child () INHERITS (${SQL_TABLE}); INSERT INTO child VALUES ('old', 0, 1)`,
      /ALTER .* INHERIT( <.*?>)?/g,
      {
        '<that table>': 'child',
        '<lock table>': SQL_TABLE,
      },
    ),
  },
  {
    title: 'PostgreSQL: let a backup succeed',
    sources: [
      ['store/postgres/table/backup-roles.ts', 'const grants'],
      ['store/postgres/table/backup-roles.ts', 'Pass --exclude-table'],
    ],
    async follow() {
      const { database, doctor } = await createTable(
        `CREATE ROLE "Nightly dump" LOGIN PASSWORD '${PASSWORD}'; CREATE TABLE orders (); GRANT SELECT ON orders TO "Nightly dump"`,
      )
      const env = { URL: database.url({ user: 'Nightly dump', password: PASSWORD }) }
      const dump = (flag = '') => shell(`"${findPostgres()}/pg_dump" ${flag} "$URL" > /dev/null`, env)
      const report = await doctor()
      expect(await dump()).toContain('permission denied')
      expect(await dump(extract(report, /--exclude-table.*(?= to pg_dump)/))).toBe('')
      await database.query(extract(report, /(?<=run: ).*/))
      expect(await dump()).toBe('')
    },
  },
]

describe('following the advice', () => {
  for (const { title, follow } of ADVICE) test(title, (context) => follow(context))
})

test.each(['ls', 'top', 'show', 'release --yes', 'reset --yes', 'forget'])('an empty answer of %s names the store', async (command) => {
  expect(await shell(`halocksmith ${command} ${STORE} -- "$NAME"`)).toContain(` in Redis 127.0.0.1:${redis.port}, prefix "${PREFIX}"\n`)
})

describe('the table', () => {
  test('accounts for each command in src/, and has no outdated entry', () => {
    const known = [...ADVICE.flatMap(({ sources }) => sources), ...Object.values(FOLLOWED_ELSEWHERE).flat(), ...NOT_FOLLOWED]
    const found = findCommands()
    const matches = ([file, text]: Source, [foundFile, line]: Source) => file === foundFile && line.includes(text)
    expect({
      missing: found.filter((command) => !known.some((source) => matches(source, command))),
      outdated: known.filter((source) => !found.some((command) => matches(source, command))),
    }).toEqual({ missing: [], outdated: [] })
    expect(projectFiles()).toEqual(expect.arrayContaining(Object.keys(FOLLOWED_ELSEWHERE).map((path) => `test/${path}`)))
  })

  test.each(["formatCommand('show', {}, name)", "'Try halocksmith release x'", "'Run: VACUUM'", "'use redis-cli DEL x'", "'Pass --force'"])(
    'needs an entry for %s',
    (line) => expect([hasCommand(line), hasCommand(`// ${line}`)]).toEqual([true, false]),
  )
})
