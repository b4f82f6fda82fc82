import { setTimeout as delay } from 'node:timers/promises'
import pg from 'pg'
import postgresJs from 'postgres'
import { expect, onTestFinished, test } from 'vitest'
import type { LocksmithOptions } from '../../../../src/index.js'
import { useLocksmiths } from '../../../support/locksmiths.js'
import { usePrograms } from '../../../support/processes/programs.js'
import { toBlockablePostgres, type Undo } from '../../../support/servers/blocks.js'
import { startPgBouncer } from '../../../support/servers/pgbouncer.js'
import { usePostgres } from '../../../support/servers/postgres.js'
import { eventually, until } from '../../../support/util/until.js'

/** A blocked server, with the ways to connect that the operating situations do not cover. */

const postgres = usePostgres()
const create = useLocksmiths()
const startProgram = usePrograms()

async function throughPgBouncer(): Promise<LocksmithOptions> {
  const bouncer = await startPgBouncer(postgres.server)
  onTestFinished(() => bouncer.close())
  return { url: postgres.server.url({ port: bouncer.port }) }
}

async function withRole(): Promise<LocksmithOptions> {
  await postgres.server.query('CREATE ROLE locker; GRANT pg_read_all_data, pg_write_all_data TO locker')
  const client = new pg.Pool({ connectionString: postgres.url, options: '-c role=locker' })
  onTestFinished(() => client.end())
  return { client }
}

async function withPostgresJs(): Promise<LocksmithOptions> {
  const client = postgresJs(postgres.url)
  onTestFinished(() => client.end())
  return { client }
}

test.each([
  ['a locked table', 'PgBouncer', throughPgBouncer, /Lock: relation/],
  ['a synchronous standby that is down', 'PgBouncer', throughPgBouncer, /IPC: SyncRep/],
  ['a synchronous standby that is down', 'a role that cannot see the session', withRole, /IPC: SyncRep/],
  ['a synchronous standby that is down', 'postgres.js', withPostgresJs, /IPC: SyncRep/],
])('%s, with %s: one statement waits, and a warning says for what', async (block, _, getOptions, cause) => {
  const { blocks, getUsage } = toBlockablePostgres(postgres.server)
  await create({ url: postgres.url }).query()
  const warnings: string[] = []
  const locksmith = create({ ...(await getOptions()), onWarning: ({ message }) => void warnings.push(message) })
  await locksmith.using('first', () => {})
  const undo = await (blocks[block] as () => Promise<Undo>)()
  const waiting: Promise<string>[] = []
  try {
    // The warning follows two replacements of the connection.
    await eventually(
      async () => {
        waiting.push(locksmith.using(`name ${waiting.length}`, () => 'granted'))
        expect(warnings.join()).toMatch(cause)
      },
      { timeoutMs: 30_000, intervalMs: 500 },
    )
    await delay(6_000)
    expect((await getUsage()).statements).toBe(1)
  } finally {
    await undo()
  }
  expect(new Set(await Promise.all(waiting))).toEqual(new Set(['granted']))
})

test('close() settles the calls that wait for an abandoned statement, before the process exits', async () => {
  const source = `import { once } from 'node:events'
    import { createLocksmith } from 'halocksmith'
    const locksmith = createLocksmith({ url: process.env.DATABASE_URL, onWarning() {} })
    await locksmith.using('first', () => {})
    let count = 0
    const timer = setInterval(() => locksmith.tryUsing('name ' + ++count, () => {}).catch(() => {}), 100)
    const stopped = once(process, 'SIGTERM')
    console.log('ready')
    await stopped
    clearInterval(timer)
    const [queried] = await Promise.allSettled([locksmith.query(), locksmith.close()])
    console.log(queried.status)`
  const options = { cwd: import.meta.dirname, env: { DATABASE_URL: postgres.url } }
  const { lines, signal, exited } = startProgram(process.execPath, ['--input-type=module', '--eval', source], options)
  await until(() => lines.length > 0, { timeoutMs: 30_000 })

  const undo = await (toBlockablePostgres(postgres.server).blocks['a synchronous standby that is down'] as () => Promise<Undo>)()
  try {
    const searching = "SELECT FROM pg_stat_activity WHERE state = 'idle' AND starts_with(query, 'SELECT coalesce(wait_event_type')"
    await until(async () => (await postgres.server.query(searching)).length > 0, { timeoutMs: 30_000, intervalMs: 50 })
    signal('SIGTERM')
    expect({ ...(await exited), lines }).toEqual({ code: 0, stderr: '', lines: ['ready', 'rejected'] })
  } finally {
    await undo()
  }
})

test('a locked row does not stop other locks, also through PgBouncer, which keeps no setting', async () => {
  const options = await throughPgBouncer()
  const locksmith = create({ ...options, onWarning() {} })
  await locksmith.using('row', () => {})
  const other = await postgres.server.connect()
  onTestFinished(() => other.end())
  await other.query("BEGIN; SELECT FROM halocksmith.halocksmith WHERE name = '__halocksmith:row' AND part = 0 FOR UPDATE")
  await expect(locksmith.tryAcquire('row')).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  expect(await locksmith.using('free', () => 'granted')).toBe('granted')
  expect(await postgres.server.query('SHOW lock_timeout', [], { port: Number(new URL(`${options.url}`).port) })).toEqual([
    { lock_timeout: '0' },
  ])
})
