/** A postgres.js instance that the store shares with the application, and that returns the replies to other queries. */

import fc from 'fast-check'
import type postgresJs from 'postgres'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { HeldLock, LockWarning } from '../../../../src/index.js'
import { getRejection, useLocksmiths, waitForWaiters } from '../../../support/locksmiths.js'
import { usePostgres } from '../../../support/servers/postgres.js'
import { expectPermanentError } from '../../../support/servers/postgres-locks.js'
import { anyReplyFault, NO_FAULT, type ReplyFault, ReplyProxy } from '../../../support/servers/reply-proxy.js'
import { SHARED_POSTGRES_JS } from '../../../support/store/shared-postgres-js.js'
import { fuzzParams } from '../../../support/util/fuzz.js'

const postgres = usePostgres()
const createLocksmith = useLocksmiths(postgres)
const LONG_LEASE = { ttlMs: 3_600_000 }
const ignore = () => undefined
let prefixCount = 0

interface Step {
  readonly call: 'acquire' | 'extend' | 'once'
  /** For the replies from the start of the call. */
  readonly faults: readonly ReplyFault[]
  /** The application runs a query beside the call. */
  readonly isClientBusy: boolean
}

/** Creates a locksmith that shares `sql`, and one with the same locks and a connection of its own. */
function createPair(sql: postgresJs.Sql, url = postgres.url) {
  const prefix = `pair${++prefixCount}:`
  const warnings: LockWarning[] = []
  const sharing = createLocksmith({ client: sql, prefix, onWarning: (warning) => void warnings.push(warning) })
  // If version 3.4.9 destroys a connection that it is still opening, its own query for array types is an unhandled rejection.
  onTestFinished(() => sql.end({ timeout: 5 }))
  const getForeignReplyWarnings = () => warnings.filter(({ code }) => code === 'FOREIGN_REPLY')
  return { sharing, other: createLocksmith({ url, prefix }), prefix, warnings, getForeignReplyWarnings }
}

test('postgres.js 3.4.9 grants no busy lock after a queued query with an undefined value', async () => {
  const sql = SHARED_POSTGRES_JS['postgres.js 3.4.9'](postgres.url, { max: 1 })
  const { sharing, other, getForeignReplyWarnings } = createPair(sql)
  await other.acquire('payout', LONG_LEASE)
  // A slow call would subscribe in the background, with a statement that the faulty driver never answers. A waiter subscribes first.
  const blocker = await other.acquire('subscribe')
  const waiter = sharing.using('subscribe', ignore)
  await waitForWaiters(other, 'subscribe')
  await Promise.all([blocker.release(), waiter])

  const countOrders = () => sql`SELECT 42 AS orders`.catch(ignore)
  // The driver pipelines only the statements that it has prepared.
  for (const name of ['first', 'second', 'third']) await Promise.all([countOrders(), sharing.using(name, ignore)])

  await Promise.race([countOrders(), sql`SELECT ${undefined as never}::int`.catch(ignore)])
  // From now on, each query receives the rows of the next.
  const traffic = setInterval(countOrders, 5)
  onTestFinished(() => clearInterval(traffic))

  const message = expect.stringMatching(/postgres\.js returned the reply to another query.*3\.4\.11.*create a new/)
  const error = await getRejection(sharing.tryAcquire('payout'))
  expect([error.code, error.message]).toEqual(['LOCK_UNAVAILABLE', message])
  expect(getForeignReplyWarnings()).toEqual([{ code: 'FOREIGN_REPLY', message }])
})

describe.each(Object.entries(SHARED_POSTGRES_JS))('%s', (_, createClient) => {
  const anyError = fc.record({ kind: fc.constant('error' as const), code: fc.constantFrom('23505', '40001', '42601', '42P01') })
  const anyFault = fc.oneof({ weight: 6, arbitrary: anyReplyFault }, { weight: 3, arbitrary: fc.constant(NO_FAULT) }, anyError)
  const anyStep = fc.record({
    call: fc.constantFrom('acquire', 'extend', 'once'),
    faults: fc.array(anyFault, { minLength: 1, maxLength: 4 }),
    isClientBusy: fc.boolean(),
  })
  // Each run has a new client, because version 3.4.9 may never reconnect if it loses a connection while it is about to write.
  const anySteps = fc.array(anyStep, { minLength: 2, maxLength: 2 })

  async function runWithFaults(steps: readonly Step[], prepare: boolean): Promise<void> {
    using proxy = await ReplyProxy.start(postgres.url)
    const sql = createClient(proxy.url, { max: 1, prepare, backoff: () => 0, connect_timeout: 1, fetch_types: false })
    const { sharing, other, prefix, getForeignReplyWarnings } = createPair(sql)
    const keep = { keepMs: 3_600_000, waitMs: 0 }
    const runQuery = () => void sql`SELECT 42 AS orders`.catch(ignore)

    // The latest replies, which a fault may repeat, are those of calls that have succeeded.
    await sharing.once('own job', keep, () => 'own result')
    const lostLocks: HeldLock[] = []
    for (const index of steps.keys()) lostLocks.push(await sharing.acquire(`lost ${index}`, LONG_LEASE))
    // These locks pass to another holder without a notification.
    await postgres.server.query('DELETE FROM halocksmith.halocksmith WHERE starts_with(name, $1)', [`${prefix}lost`])
    for (const index of steps.keys()) {
      await other.acquire([`lost ${index}`, `busy ${index}`], LONG_LEASE)
      await other.once(`job ${index}`, keep, () => `job ${index}`)
    }

    for (const [index, { call, faults, isClientBusy }] of steps.entries()) {
      const [name, lost] = [`job ${index}`, lostLocks[index] as HeldLock]
      proxy.faults = [...faults]
      if (isClientBusy) runQuery()
      if (call === 'acquire') {
        expect(await sharing.tryAcquire(`busy ${index}`).catch(() => null), 'a busy lock').toBeNull()
      } else if (call === 'extend') {
        expect(await lost.extend(7_200_000).then(() => 'confirmed', ignore), 'the renewal of a lost lock').toBeUndefined()
      } else {
        expect([name, undefined]).toContain(await sharing.once(name, keep, () => 'a second run').catch(ignore))
      }
    }

    proxy.faults = []
    expect(getForeignReplyWarnings().length).toBeLessThanOrEqual(1)
    await Promise.all([sharing.close(), other.close()])
    await sql.end({ timeout: 0 })
  }

  test('takes no reply to another query for a grant, a renewal or a result', { timeout: 180_000 * fuzzParams(1).numRuns }, async () => {
    await fc.assert(fc.asyncProperty(anySteps, fc.boolean(), runWithFaults), { ...fuzzParams(25), endOnFailure: true })
  })

  test('works without a warning, whatever the application transforms', async () => {
    const database = await postgres.createDatabase()
    const transform = { column: { from: (name: string) => name.toUpperCase() }, value: { from: () => 'transformed' } }
    const { sharing, other, warnings } = createPair(createClient(database.url(), { database: database.name, transform }))
    await other.close()
    const name = `a'"(\\ SELECT ü`
    await sharing.using(name, async (lock) => {
      await lock.extend(60_000)
      expect((await sharing.query()).held).toMatchObject([{ name }])
    })
    expect(await sharing.once('job', { keepMs: 60_000 }, () => name)).toBe(name)
    expect(warnings).toEqual([])
  })

  test('loses a race at SERIALIZABLE without an error', async () => {
    const database = await postgres.createDatabase()
    const sql = createClient(database.url(), { database: database.name, connection: { default_transaction_isolation: 'serializable' } })
    const { sharing, warnings } = createPair(sql)
    const lock = await sharing.acquire('k', LONG_LEASE)
    const writer = await database.connect()
    onTestFinished(() => writer.end())
    await writer.query('BEGIN; UPDATE halocksmith.halocksmith SET number = number + 1 WHERE part = 0')
    const releasing = lock.release()
    await expect.poll(() => database.query('SELECT FROM pg_locks WHERE NOT granted'), { timeout: 30_000 }).toHaveLength(1)
    await writer.query('COMMIT')
    await releasing
    expect([(await sharing.query({ name: lock.name })).held, warnings]).toEqual([[], []])
  })

  test.each([
    ['forget', 'repeatable read', true],
    ['forget', 'serializable', true],
    ['forceRelease', 'repeatable read', 1],
    ['forceRelease', 'serializable', 1],
  ] as const)('%s() loses a race at %s without an error', async (method, isolation, expected) => {
    const database = await postgres.createDatabase()
    const sql = createClient(database.url(), { database: database.name, connection: { default_transaction_isolation: isolation } })
    const { sharing, getForeignReplyWarnings } = createPair(sql)
    const name = `$1 a'"\\ ü`
    await (method === 'forget' ? sharing.once(name, { keepMs: 3_600_000 }, () => 'result') : sharing.acquire(name, LONG_LEASE))
    const writer = await database.connect()
    onTestFinished(() => writer.end())
    await writer.query('BEGIN; UPDATE halocksmith.halocksmith SET number = number + 1 WHERE part = 0')
    const outcomes = Promise.all([sharing[method](name), sharing.using('same batch', () => 'ran')])
    await expect.poll(() => database.query('SELECT FROM pg_locks WHERE NOT granted'), { timeout: 30_000 }).toHaveLength(1)
    await writer.query('COMMIT')
    expect([await outcomes, getForeignReplyWarnings()]).toEqual([[expected, 'ran'], []])
  })

  test('a rejected value does not fail a forget() in its batch', async () => {
    await postgres.server.query(`CREATE DATABASE latin${++prefixCount} ENCODING 'LATIN1' LOCALE 'C' TEMPLATE template0`)
    const { sharing } = createPair(createClient(postgres.url, { database: `latin${prefixCount}` }))
    await sharing.once('job ü', { keepMs: 3_600_000 }, () => 'result')
    const rejected = sharing.tryAcquire('日本').catch((error) => error.cause.kind)
    expect(await Promise.all([sharing.forget('job ü'), rejected])).toEqual([true, 'refused'])
  })

  test('reports a permanent error that has no ID', async () => {
    const database = await postgres.createDatabase()
    await createLocksmith({ url: database.url() }).using('k', ignore)
    const user = await database.createUser(['USAGE ON SCHEMA halocksmith', 'SELECT ON halocksmith.halocksmith'])
    const { sharing, getForeignReplyWarnings } = createPair(createClient(database.url(user), { database: database.name }))
    await expectPermanentError(() => sharing.acquire('k'), /lacks the required privileges/)
    expect(getForeignReplyWarnings()).toEqual([])
  })
})

test('warns once, and continues when the replies are right again', async () => {
  using proxy = await ReplyProxy.start(postgres.url)
  const { sharing, other, getForeignReplyWarnings } = createPair(SHARED_POSTGRES_JS['postgres.js 4'](proxy.url, { prepare: false }))
  await other.acquire(['busy 1', 'busy 2'], LONG_LEASE)
  proxy.requestPattern = /busy/
  for (const name of ['1', '2']) {
    await sharing.using(`free ${name}`, ignore)
    proxy.faults = [{ kind: 'replace', age: 0 }]
    expect(await sharing.tryAcquire(`busy ${name}`).catch(() => null)).toBeNull()
    expect(proxy.faults).toEqual([])
  }
  expect(await sharing.using('free', () => 'ran')).toBe('ran')
  expect(getForeignReplyWarnings()).toHaveLength(1)
})

test.each(['40001', '23505', '42P01', '42601'])('a forced release that receives the error %s of another query runs once', async (code) => {
  using proxy = await ReplyProxy.start(postgres.url)
  // Without prepared statements, each request contains its text.
  const { sharing, other, prefix } = createPair(SHARED_POSTGRES_JS['postgres.js 4'](proxy.url, { prepare: false }))
  await other.acquire('k', LONG_LEASE)
  const next = createLocksmith({ prefix }).acquire('k', LONG_LEASE)
  await waitForWaiters(other, 'k')

  proxy.requestPattern = /ON CONFLICT/
  proxy.faults = [{ kind: 'error', code }]
  const failure = await sharing.forceRelease('k').then(ignore, (error) => error.cause.kind)
  expect(proxy.faults).toEqual([])
  // If the next holder has already written, the outcome is unknown.
  expect([undefined, 'unreachable']).toContain(failure)
  const { fencingToken } = await next
  expect((await other.query({ name: 'k' })).held).toMatchObject([{ fencingToken }])
})
