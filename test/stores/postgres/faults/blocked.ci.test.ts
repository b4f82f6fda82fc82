import { setTimeout as delay } from 'node:timers/promises'
import pg from 'pg'
import postgresJs from 'postgres'
import { expect, onTestFinished, test } from 'vitest'
import type { LocksmithOptions } from '../../../../src/index.js'
import { useLocksmiths } from '../../../support/locksmiths.js'
import { toBlockablePostgres, type Undo } from '../../../support/servers/blocks.js'
import { startPgBouncer } from '../../../support/servers/pgbouncer.js'
import { usePostgres } from '../../../support/servers/postgres.js'
import { eventually } from '../../../support/util/until.js'

/** A blocked server, with the ways to connect that the operating situations do not cover. */

const postgres = usePostgres()
const create = useLocksmiths()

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
