import { expect, test } from 'vitest'
import { settles } from '../../../support/util/settles.js'
import { until } from '../../../support/util/until.js'
import { type ApplicationKind, getApplicationKinds } from './applications.js'
import { openLocksmith, useDeployment } from './deployments.js'

/** The first lock asks the application's connection for its database. In an open transaction, that question becomes a part of it. */

const deployment = useDeployment('server')
const kinds = getApplicationKinds('server').filter(({ name }) => ['redis 6', 'ioredis 6', 'GLIDE', 'redis 3'].includes(name))
const USER = { username: 'app', password: 'secret' }

const countQueued = async () => Math.max(...(await deployment.listConnections()).map(({ fields }) => Number(fields.multi)))
/** Counts the calls of CLIENT LIST, with which a locksmith looks for the transaction. Redis 6 does not tell subcommands apart. */
const countListings = async () =>
  Number(/cmdstat_client(?:\|list)?:calls=(\d+)/.exec(await deployment.primary.command('INFO', 'commandstats'))?.[1])

/** Requests a first lock in a transaction, and resolves when the question has been queued. */
async function acquireInTransaction(kind: ApplicationKind, settings = {}) {
  const application = await deployment.connect(kind, settings)
  await application.send('MULTI')
  const acquiring = openLocksmith({ client: application.client }).acquire('job')
  // A failed test closes the locksmith while it waits.
  acquiring.catch(() => {})
  await until(async () => (await countQueued()) > 0)
  return { application, acquiring }
}

test.for(kinds)('$name: the question enters a transaction once, and the lock is granted after it', async (kind) => {
  const { application, acquiring } = await acquireInTransaction(kind)
  const countBefore = await countListings()
  await until(async () => (await countListings()) >= countBefore + 2, { timeoutMs: 10_000, intervalMs: 50 })

  // The question and its order check.
  expect(await application.send('EXEC')).toHaveLength(2)
  expect(await (await settles(acquiring)).release()).toEqual({ released: true })
})

test('the transactions of other programs do not keep the lock waiting', async () => {
  const kind = kinds[0] as ApplicationKind
  const { application, acquiring } = await acquireInTransaction(kind)
  let other = await deployment.connect(kind)
  await other.send('MULTI')
  await application.send('EXEC')

  // At each listing, some connection is in a transaction.
  let isGranted = false
  const granted = settles(acquiring).finally(() => (isGranted = true))
  granted.catch(() => {})
  while (!isGranted) {
    const countBefore = await countListings()
    await until(async () => isGranted || (await countListings()) !== countBefore, { timeoutMs: 30_000, intervalMs: 50 })
    const next = await deployment.connect(kind)
    await next.send('MULTI')
    await other.send('EXEC')
    other = next
  }
  await other.send('EXEC')
  expect(await (await granted).release()).toEqual({ released: true })
})

test('a user who may not list the connections completes the transaction, and then gets the lock', async () => {
  await deployment.addUser(USER.username, USER.password, '+@all', '-@dangerous')
  const { application, acquiring } = await acquireInTransaction(kinds[0] as ApplicationKind, USER)
  // The transaction has not been aborted by a denied command.
  expect(await application.send('EXEC')).toContain('all')
  expect(await (await settles(acquiring)).release()).toEqual({ released: true })
})
