import { describe, expect, onTestFinished, test } from 'vitest'
import type { RowWrite } from '../../../src/store/engine/optimistic/row-storage.js'
import { LockTable } from '../../../src/store/postgres/table/lock-table.js'
import { encodeWrites, SERVER_TIME_SQL, type WriteStatements } from '../../../src/store/postgres/table/row-writes.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { TcpProxy } from '../../support/servers/tcp-proxy.js'
import { expectGrant, openPostgres } from '../../support/store/claims.js'
import { until } from '../../support/util/until.js'

/** A write is sent in one of four statements, depending on what accompanies it. Each of them has to check every condition. */

const postgres = usePostgres()
const HOUR_MS = 3_600_000

test.each([1, 2])('a renewal of %i names that arrives after the leases have expired does not revive them', async (count) => {
  const database = await postgres.createDatabase()
  const proxy = await TcpProxy.start(postgres.port)
  const [store, observer] = [openPostgres(database.url({ port: proxy.port })), openPostgres(database.url())]
  const names = ['a', 'b'].slice(0, count)
  await observer.query({})
  await Promise.all(names.map((name) => expectGrant(store, `s.${name}`, { name, ttlMs: 2_000 })))
  // Waits for a pruning run, which has two statements, so that the renewal is the statement that is delayed.
  for (let i = 0; i < 2; i++) await store.query({})

  proxy.blackHole()
  const renewals = Promise.all(names.map((name) => store.renew(name, `s.${name}`, HOUR_MS)))
  await until(async () => (await observer.query({})).held.length === 0)
  proxy.heal()

  expect(await renewals).toMatchObject(names.map(() => ({ status: 'lost' })))
  expect((await observer.query({})).held).toEqual([])
})

interface Case {
  /** Changes a write that would succeed. */
  readonly change?: (nowMs: number) => Partial<RowWrite>
  /** Runs in another session first. */
  readonly sql?: string
}

const LATE: Case = { change: (nowMs) => ({ writeDeadlineMs: nowMs }) }
const GUARDED: Case = { sql: 'BEGIN; SELECT FROM locks WHERE part = 1 FOR SHARE' }
const DELETED: Case = { sql: 'DELETE FROM locks' }

const FAILED_UPDATES: Record<string, Case> = {
  'is late': LATE,
  'is based on an earlier version': { change: () => ({ expectedVersion: 4 }) },
  'is based on a later version': { change: () => ({ expectedVersion: 6 }) },
  'finds the rows deleted': DELETED,
}

const FAILED_GRANTS: Record<string, Case> = {
  'is late': LATE,
  "is ahead of the server's clock": { change: (nowMs) => ({ freeAtMs: nowMs + HOUR_MS }) },
  'finds a running lease': { sql: "UPDATE locks SET ends_ms = 'Infinity'" },
  'finds the name guarded': GUARDED,
}

const toGrant = (isNew: boolean) => (nowMs: number) => ({ isNew, expectedVersion: 99, freeAtMs: nowMs - 1, newToken: 8 })

describe.each<[string, keyof WriteStatements, (nowMs: number) => Partial<RowWrite>, Record<string, Case>]>([
  ['an update', 'update', () => ({}), FAILED_UPDATES],
  ['a grant of an unknown name', 'grant', toGrant(true), FAILED_GRANTS],
  ['a grant of a known name', 'regrant', toGrant(false), { ...FAILED_GRANTS, 'finds the rows deleted': DELETED }],
])('%s', (_, smallStatement, getFields, failures) => {
  describe.each([smallStatement, 'batch' as const])('in the %s statement', (statement) => {
    /** Sends the write for a free name with the version 5 and the token 7. Resolves to the rows before and after it. */
    async function write({ change, sql }: Case) {
      const [client, other] = await Promise.all([postgres.server.connect(), postgres.server.connect()])
      onTestFinished(async () => void (await Promise.all([client.end(), other.end()])))
      await client.query(`SET lock_timeout = '20s';
        CREATE TABLE IF NOT EXISTS locks (name text, part int, number bigint, state text, queue text, ends_ms float8, PRIMARY KEY (name, part));
        TRUNCATE locks; INSERT INTO locks VALUES ('k', 0, 5, 'old', NULL, 0), ('k', 1, 7, NULL, NULL, NULL)`)
      if (sql !== undefined) await other.query(sql)
      const readRows = async () => (await client.query('SELECT number::int, state FROM locks ORDER BY part')).rows
      const before = await readRows()

      const [{ nowMs }] = (await client.query(`SELECT ${SERVER_TIME_SQL} AS "nowMs"`)).rows
      // Only the batch statement sends notifications.
      const messages = statement === 'batch' ? [{ session: 'a', payload: '' }] : []
      const times = { expiresAtMs: nowMs + HOUR_MS, writeDeadlineMs: nowMs + HOUR_MS }
      const fields = { key: 'k', expectedVersion: 5, document: { state: 'new' }, messages, ...times, ...getFields(nowMs) }
      const [selected, parameters] = encodeWrites([{ ...fields, ...change?.(nowMs) } as RowWrite], 1)
      expect(selected).toBe(statement)
      const table = new LockTable({ schema: 'public', name: 'locks', createsSchema: false }, 'false')
      await client.query(table.writeSql[selected], [parameters].flat())
      return { before, after: await readRows() }
    }

    test('writes the state, and the token of a grant', async () => {
      const token = smallStatement === 'update' ? 7 : 8
      expect((await write({})).after).toEqual([
        { number: 6, state: 'new' },
        { number: token, state: null },
      ])
    })

    test.each(Object.entries(failures))('has no effect if it %s', async (_, failure) => {
      const { before, after } = await write(failure)
      expect(after).toEqual(before)
    })
  })
})
