/** Checks that a server that applies the writes of another late does not report a held lock as lost. */

import { expect, onTestFinished } from 'vitest'
import type { Locksmith, LocksmithOptions } from '../../../src/index.js'
import type { MysqlServer } from '../servers/record-servers.js'
import { until } from '../util/until.js'

type Member = Pick<MysqlServer, 'url' | 'query'>

/**
 * @param delay makes the first member lag, and resolves to a function that ends the lag
 * @param maxConnections the user's limit
 */
export async function expectConfirmedMisses(
  create: (options: LocksmithOptions) => Locksmith,
  [first, second]: readonly [Member, Member],
  delay: (behind: Locksmith) => Promise<() => Promise<unknown>>,
  maxConnections: number,
): Promise<void> {
  const ahead = create({ url: second.url() })
  await ahead.using('start', () => {})
  await second.query(`CREATE USER worker@'127.0.0.1' WITH MAX_USER_CONNECTIONS ${maxConnections}`)
  await second.query("GRANT SELECT, INSERT, UPDATE, DELETE ON halocksmith TO worker@'127.0.0.1'")
  await until(async () => (await first.query("SELECT 1 FROM mysql.tables_priv WHERE user = 'worker'")).length > 0)
  const url = Object.assign(new URL(first.url()), { username: 'worker', password: '' }).href
  const behind = create({ url })
  const countConnections = async () => (await first.query("SELECT 1 FROM information_schema.processlist WHERE user = 'worker'")).length
  // A query only informs, so it needs no consistent read.
  await behind.query({ name: 'free' })
  expect(await countConnections()).toBe(1)
  await expect(behind.restore({ name: 'free', owner: 'run' })).rejects.toMatchObject({ code: 'LOCK_LOST' })
  expect(await behind.forceRelease('free')).toBe(0)

  const endDelay = await delay(behind)
  const hold = (name: string) => ahead.acquire(name, { owner: 'run', ttlMs: 600_000 })
  const [serialized] = await Promise.all([hold('serialized'), hold('owned'), hold('forced')])
  await ahead.once('job', { keepMs: 600_000 }, () => 1)
  const results = Promise.allSettled([
    behind.restore({ name: 'owned', owner: 'run' }).then(async (lock) => (await lock.release()).released),
    behind.restore(serialized.serialize()).then(async (lock) => (await lock.release()).released),
    behind.forceRelease('forced'),
    behind.forget('job'),
  ])
  const waitingSql = "SELECT 1 FROM information_schema.processlist WHERE user = 'worker' AND info IS NOT NULL AND time > 0"
  let isSettled = false
  void results.then(() => (isSettled = true))
  await until(async () => isSettled || (await first.query(waitingSql)).length > 0)
  await endDelay()
  expect(await results).toEqual([true, true, 1, true].map((value) => ({ status: 'fulfilled', value })))

  // An idle second connection is closed, and the next lookup does not depend on it.
  await expect.poll(countConnections, { timeout: 30_000 }).toBe(1)
  expect(await behind.forceRelease('free')).toBe(0)
  if (maxConnections === 1) return

  // Regular lookups leave room for the only connection of another process.
  const lookups = setInterval(() => behind.forceRelease('free').catch(() => undefined), 500)
  onTestFinished(() => clearInterval(lookups))
  await create({ url, onWarning() {} }).using('other', { waitMs: 30_000 }, () => {})
}

/** @param behind uses a read-only replica that no longer applies writes */
export async function expectNoMissesOnReplica(ahead: Locksmith, behind: Locksmith): Promise<void> {
  const lock = await ahead.acquire('k', { owner: 'run', ttlMs: 600_000 })
  const calls = [
    behind.restore({ name: 'k', owner: 'run' }),
    behind.restore(lock.serialize()),
    behind.forceRelease('k'),
    behind.forget('k'),
  ]
  expect(await Promise.allSettled(calls)).toMatchObject(calls.map(() => ({ reason: { code: 'LOCK_UNAVAILABLE' } })))
}
