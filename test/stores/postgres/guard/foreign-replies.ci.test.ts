/** `guard()` in a transaction whose connection returns the replies to other queries. */

import fc from 'fast-check'
import pg from 'pg'
import postgresJs from 'postgres'
import postgresJs349 from 'postgres-3-4-9'
import { expect, onTestFinished, test } from 'vitest'
import { guard } from '../../../../src/fence/index.js'
import { getRejection, useLocksmiths } from '../../../support/locksmiths.js'
import { usePostgres } from '../../../support/servers/postgres.js'
import { anyReplyFault, NO_FAULT, type ReplyFault, ReplyProxy } from '../../../support/servers/reply-proxy.js'
import { TcpProxy } from '../../../support/servers/tcp-proxy.js'
import { fuzzParams } from '../../../support/util/fuzz.js'

const postgres = usePostgres()
const createLocksmith = useLocksmiths(postgres)
const LONG_LEASE = { ttlMs: 3_600_000 }
const ignore = () => undefined

interface Connection {
  readonly transaction: object
  query(text: string): Promise<unknown>
  end(): Promise<unknown>
}

async function connectPg(url: string): Promise<Connection> {
  const client = new pg.Client(url).on('error', ignore)
  await client.connect()
  return { transaction: client, query: (text) => client.query(text), end: () => client.end() }
}

async function connectPostgresJs(sql: postgresJs.Sql): Promise<Connection> {
  // Like the `sql` of a transaction. That of version 3 would terminate the process after a lost connection.
  const transaction = { unsafe: (text: string, values: string[]) => sql.unsafe(text, values) }
  return { transaction, query: (text) => sql.unsafe(text), end: () => sql.end({ timeout: 0 }) }
}

test.each<[string, (url: string) => Promise<Connection>]>([
  ['pg', connectPg],
  ['postgres.js 3.4.9', (url) => connectPostgresJs(postgresJs349(url, { max: 1, backoff: () => 0 }) as unknown as postgresJs.Sql)],
  ['postgres.js 4', (url) => connectPostgresJs(postgresJs(url, { max: 1, backoff: () => 0 }))],
])('never passes for a lock that another holder has, with %s', { timeout: 60_000 * fuzzParams(1).numRuns }, async (name, connect) => {
  // The first holder is cut off from the server, and does not learn of its loss.
  const network = await TcpProxy.start(postgres.port)
  const lost = await createLocksmith({ url: postgres.server.url({ port: network.port }) }).acquire(name, LONG_LEASE)
  network.blackHole()
  const other = createLocksmith()
  await other.forceRelease(name)
  const held = await other.acquire(name, LONG_LEASE)

  const runWithFaults = async (faults: ReplyFault[]) => {
    using proxy = await ReplyProxy.start(postgres.url)
    const { transaction, query, end } = await connect(proxy.url)
    try {
      await query('BEGIN')
      await guard(held, transaction)
      await guard(held, transaction)
      proxy.faults = [...faults]
      const [error] = await Promise.all([getRejection(guard(lost, transaction)), query('SELECT txid_current()::text').catch(ignore)])
      expect(error).toBeInstanceOf(Error)
    } finally {
      await end()
    }
  }
  const anyFaults = fc.array(fc.oneof(anyReplyFault, fc.constant(NO_FAULT)), { minLength: 3, maxLength: 3 })
  await fc.assert(fc.asyncProperty(anyFaults, runWithFaults), { ...fuzzParams(25), endOnFailure: true })
  expect(lost.state).not.toBe('lost')
  network.heal()
})

test.each([
  ['adds a member to each row', { row: { from: (row: object) => ({ ...row, source: 'primary' }) } }],
  ['changes the case of each text', { value: { from: (value: unknown) => (typeof value === 'string' ? value.toUpperCase() : value) } }],
])('recognizes its reply if a transform %s', async (name, transform) => {
  const sql = postgresJs(postgres.url, { transform })
  onTestFinished(() => sql.end())
  const lock = await createLocksmith().acquire(name, LONG_LEASE)
  await sql.begin((transaction) => guard(lock, transaction))

  await postgres.server.query('UPDATE halocksmith.halocksmith SET number = number + 1 WHERE part = 1 AND strpos(name, $1) > 0', [name])
  const error = await getRejection(sql.begin((transaction) => guard(lock, transaction)))
  expect(error.code).toBe('LOCK_LOST')
})
