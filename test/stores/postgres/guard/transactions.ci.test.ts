import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import type pg from 'pg'
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { guard } from '../../../../src/fence/index.js'
import type { Locksmith, LocksmithOptions } from '../../../../src/index.js'
import { getRejection, useLocksmiths, waitForWaiters } from '../../../support/locksmiths.js'
import { useWaitsAfterReply } from '../../../support/real-clocks.js'
import { usePostgres } from '../../../support/servers/postgres.js'

/** `using()` with `guard()` as a replacement for `pg_advisory_xact_lock()`: a transaction that is open around the callback. */

const postgres = usePostgres()
const makeLocksmith = useLocksmiths()
useWaitsAfterReply()
const SNAPSHOT_LEVELS = ['REPEATABLE READ', 'SERIALIZABLE']
const table = 'public.locks'
const open = (options: LocksmithOptions = {}) => makeLocksmith({ url: postgres.url, postgres: { table }, ...options })

beforeEach(() => postgres.port && postgres.server.query('DROP TABLE IF EXISTS locks, ticket; CREATE TABLE ticket (n integer)'))

async function begin(mode = ''): Promise<pg.Client> {
  const client = await postgres.server.connect()
  onTestFinished(() => client.end())
  await client.query(`BEGIN ${mode}`)
  return client
}

const lockUntilCommit = (locksmith: Locksmith, client: pg.Client) => locksmith.using('k', (lock) => guard(lock, client))
async function isFree(locksmith: Locksmith): Promise<boolean> {
  await using lock = await locksmith.tryAcquire('k')
  return lock !== null
}

/** Writers insert different rows, so only the lock keeps two of them from issuing the same number. */
const ISSUE_TICKET = 'INSERT INTO ticket SELECT count(*) + 1 FROM ticket'
const readTickets = async () => (await postgres.server.query('SELECT n FROM ticket ORDER BY n')).map(({ n }) => n)

test.each(['COMMIT', 'ROLLBACK'])('the lock lasts until %s, for this process and for others', async (end) => {
  const [locksmith, other, client] = [open(), open(), await begin()]
  await lockUntilCommit(locksmith, client)
  expect([await isFree(locksmith), await isFree(other)]).toEqual([false, false])
  await client.query(ISSUE_TICKET)
  const waiters = [locksmith, other].map((waiter) => waiter.using('k', () => postgres.server.query(ISSUE_TICKET)))
  await waitForWaiters(locksmith, 'k', 2)
  await client.query(end)
  await Promise.all(waiters)
  expect(await readTickets()).toEqual(end === 'COMMIT' ? [1, 2, 3] : [1, 2])
})

test('a rollback to a savepoint ends the lock only if the savepoint precedes guard()', async () => {
  const [locksmith, client] = [open(), await begin()]
  await client.query('SAVEPOINT before')
  await client.query('SAVEPOINT around')
  await lockUntilCommit(locksmith, client)
  await client.query('RELEASE around; SAVEPOINT after; ROLLBACK TO after')
  expect(await isFree(locksmith)).toBe(false)
  await client.query('ROLLBACK TO before')
  expect(await isFree(locksmith)).toBe(true)
})

test('a crash ends the lock together with the transaction, without waiting for the lease', async () => {
  const program = `
    import { createLocksmith } from 'halocksmith'
    import { guard } from 'halocksmith/fence'
    import pg from 'pg'
    const client = new pg.Client(process.argv[1])
    await client.connect()
    await client.query('BEGIN')
    const locksmith = createLocksmith({ url: process.argv[1], postgres: { table: '${table}' }, ttlMs: 3_600_000 })
    await locksmith.using('k', (lock) => guard(lock, client))
    await client.query('${ISSUE_TICKET}')
    console.log('written')`
  const cwd = fileURLToPath(new URL('../../../..', import.meta.url))
  const child = spawn(process.execPath, ['--input-type=module', '-e', program, postgres.url], { cwd, stdio: ['ignore', 'pipe', 'inherit'] })
  onTestFinished(() => void child.kill('SIGKILL'))
  await once(child.stdout, 'data')
  const locksmith = open()
  const next = locksmith.using('k', readTickets)
  await waitForWaiters(locksmith, 'k')
  child.kill('SIGKILL')
  expect(await next).toEqual([])
})

test('a second request in the same transaction times out, unless it is nested and reentrant', async () => {
  const [locksmith, client] = [open(), await begin()]
  const options = { reentrant: true, waitMs: 10_000 }
  await locksmith.using('k', options, async (outer) => {
    await guard(outer, client)
    await locksmith.using('k', options, (inner) => guard(inner, client))
  })
  await expect(locksmith.using('k', { waitMs: 100 }, () => {})).rejects.toMatchObject({ code: 'LOCK_TIMEOUT' })
})

test('read locks are shared while their callbacks run, and exclude a writer until the commit', async () => {
  const [locksmith, other, first, second] = [open(), open(), await begin(), await begin()]
  await locksmith.readWriteLock('k').read.using(async (lock) => {
    await guard(lock, first)
    await other.readWriteLock('k').read.using((shared) => guard(shared, second))
  })
  expect(await other.readWriteLock('k').read.tryAcquire()).toBeNull()
  await first.query('COMMIT')
  expect(await isFree(other)).toBe(false)
  await second.query('COMMIT')
  expect(await isFree(other)).toBe(true)
})

/** Hands the lock off, from a holder that issues a ticket without `guard()` to a waiter that guards the transaction. */
async function followUnguardedHolder(locksmith: Locksmith, client: pg.Client, waiter = locksmith): Promise<void> {
  const holder = await locksmith.acquire('k')
  const guarded = lockUntilCommit(waiter, client)
  await waitForWaiters(locksmith, 'k')
  await postgres.server.query(ISSUE_TICKET)
  await Promise.all([holder.release(), guarded])
}

test('in READ COMMITTED, earlier queries do not matter, and local handoff stays enabled', async () => {
  const [locksmith, client] = [open(), await begin()]
  await client.query('SELECT FROM ticket')
  await followUnguardedHolder(locksmith, client)
  await client.query(`${ISSUE_TICKET}; COMMIT`)
  expect(await readTickets()).toEqual([1, 2])
})

describe.each(SNAPSHOT_LEVELS)('in %s', (level) => {
  const beginAtLevel = () => begin(`ISOLATION LEVEL ${level}`)
  async function takeSnapshot(): Promise<pg.Client> {
    const client = await beginAtLevel()
    await client.query('SELECT FROM ticket')
    return client
  }

  test("a transaction that has not run a query sees the previous holder's writes", async () => {
    const client = await beginAtLevel()
    await followUnguardedHolder(open(), client, open())
    await client.query(`${ISSUE_TICKET}; COMMIT`)
    expect(await readTickets()).toEqual([1, 2])
  })

  test.each(['a new name', 'a name that was used before'])('rejects a snapshot that predates a grant of %s', async (kind) => {
    const locksmith = open()
    await locksmith.using(kind === 'a new name' ? 'another' : 'k', () => {})
    await expect(followUnguardedHolder(locksmith, await takeSnapshot(), open())).rejects.toMatchObject({ code: 'LOCK_LOST' })
  })

  test('stops handing off, so that a later snapshot must include unguarded writes too', async () => {
    const locksmith = open()
    const first = await beginAtLevel()
    await lockUntilCommit(locksmith, first)
    await first.query('COMMIT')
    const holder = await locksmith.acquire('k')
    const stale = await takeSnapshot()
    const rejection = getRejection(lockUntilCommit(locksmith, stale))
    await waitForWaiters(locksmith, 'k')
    await postgres.server.query(ISSUE_TICKET)
    await holder.release()
    expect(await rejection).toMatchObject({ code: 'LOCK_LOST' })
    await stale.query('ROLLBACK')

    const retry = await beginAtLevel()
    await followUnguardedHolder(locksmith, retry)
    await retry.query(`${ISSUE_TICKET}; COMMIT`)
    expect(await readTickets()).toEqual([1, 2, 3])
  })

  test.each([0, 16])('accepts the first local waiter with handOverLimit: %i', async (handOverLimit) => {
    await expect(followUnguardedHolder(open({ handOverLimit }), await beginAtLevel())).resolves.toBeUndefined()
  })

  test("rejects a snapshot that predates another nested call's commit", async () => {
    const locksmith = open()
    const nested = (client: pg.Client) => locksmith.using('k', { reentrant: true }, (lock) => guard(lock, client))
    await locksmith.using('k', { reentrant: true }, async () => {
      const [first, stale, fresh] = [await takeSnapshot(), await takeSnapshot(), await beginAtLevel()]
      await nested(first)
      await nested(first)
      await first.query(`${ISSUE_TICKET}; COMMIT`)
      await expect(nested(stale)).rejects.toMatchObject({ code: 'LOCK_LOST' })
      await nested(fresh)
      await fresh.query(`${ISSUE_TICKET}; COMMIT`)
    })
    expect(await readTickets()).toEqual([1, 2])
  })
})

describe('the error says what to do', () => {
  let count = 0
  async function createRole(): Promise<{ role: string; beginAsRole(): Promise<pg.Client> }> {
    const role = `role${count++}`
    await postgres.server.query(`CREATE ROLE ${role}`)
    return { role, beginAsRole: () => begin(`; SET LOCAL ROLE ${role}`) }
  }
  /** Runs the statement that the message suggests. */
  async function applyRemedy({ message }: Error, pattern: RegExp, role: string): Promise<void> {
    await postgres.server.query(pattern.exec(message)![0].replaceAll('<role>', role))
  }

  test('in a read-only transaction', async () => {
    const error = await getRejection(lockUntilCommit(open(), await begin('READ ONLY')))
    expect(error).toMatchObject({ code: 'LOCK_OPTION', option: 'transaction', key: 'k', cause: { code: '25006' } })
    expect(error.message).toContain('read-write transaction')
  })

  test('for a role without privileges', async () => {
    const [locksmith, { role, beginAsRole }] = [open(), await createRole()]
    const error = await getRejection(lockUntilCommit(locksmith, await beginAsRole()))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'k', cause: { code: '42501' } })
    await applyRemedy(error, /GRANT .*<role>/, role)
    await lockUntilCommit(locksmith, await beginAsRole())
  })

  test('for each of two roles under row-level security', async () => {
    const lock = await open().acquire('k')
    await postgres.server.query('GRANT SELECT, UPDATE ON locks TO PUBLIC; ALTER TABLE locks ENABLE ROW LEVEL SECURITY')
    for (const { role, beginAsRole } of [await createRole(), await createRole()]) {
      const hidden = await beginAsRole()
      const error = await getRejection(guard(lock, hidden))
      await hidden.query('ROLLBACK')
      await applyRemedy(error, /CREATE POLICY .*\(false\)/, role)
      const client = await beginAsRole()
      await guard(lock, client)
      await client.query('ROLLBACK')
    }
  })

  test.each([
    ['without a policy', ''],
    ['with a policy only for SELECT', 'CREATE POLICY reads ON locks FOR SELECT USING (true)'],
  ])('under row-level security %s', async (_, policy) => {
    const [locksmith, { role, beginAsRole }] = [open(), await createRole()]
    const lock = await locksmith.acquire('k')
    await postgres.server.query(`GRANT SELECT, UPDATE ON locks TO ${role}; ALTER TABLE locks ENABLE ROW LEVEL SECURITY; ${policy}`)
    const hidden = await beginAsRole()
    const error = await getRejection(guard(lock, hidden))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'k', message: expect.stringContaining('row-level security') })
    await hidden.query('ROLLBACK')

    await applyRemedy(error, /CREATE POLICY .*\(false\)/, role)
    const client = await beginAsRole()
    await guard(lock, client)
    // The policy does not let the role change a lock.
    await expect(client.query('UPDATE locks SET number = 0')).rejects.toMatchObject({ code: '42501' })
    // What the grant to a later holder writes.
    await postgres.server.query('UPDATE locks SET number = number + 1 WHERE part = 1')
    await expect(guard(lock, await beginAsRole())).rejects.toMatchObject({ code: 'LOCK_LOST' })
  })
})
