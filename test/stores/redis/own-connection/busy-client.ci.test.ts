import { describe, expect, test } from 'vitest'
import type { Locksmith } from '../../../../src/index.js'
import { waitForWaiters } from '../../../support/locksmiths.js'
import { settles } from '../../../support/util/settles.js'
import { until } from '../../../support/util/until.js'
import { type Application, type ApplicationKind, getApplicationKinds } from './applications.js'
import { type Deployment, openLocksmith, recordCommands, TOPOLOGIES, useDeployment } from './deployments.js'

/** The application's connection carries no lock request, so nothing that the application does on it affects a lock. */

/** On a cluster, the application's keys are on the node of the lock `job`. */
const [LIST, MARKER] = ['{job}:list', '{job}:marker']
const BATCH_SIZE = 300

/** Opens a locksmith that has taken its first lock, and a rival with a client of its own. */
async function openBoth(deployment: Deployment, kind: ApplicationKind) {
  const application = await deployment.connect(kind)
  const locksmith = openLocksmith({ client: application.client })
  const rival = openLocksmith({ client: (await deployment.connect(kind)).client })
  for (const each of [locksmith, rival]) await settles(each.using('job', () => {}))
  return { application, locksmith, rival }
}

/** Starts a recording. The returned function lists the scripts, scans and subscriptions that the application's connection has carried. */
async function watchConnection(deployment: Deployment, application: Application): Promise<() => Promise<string[]>> {
  const commands = await recordCommands(await deployment.getOwner('job'))
  return async () => {
    // Identifies the connection, and follows all that was queued on it.
    await application.send('GET', MARKER)
    const marker = await until(() => commands.find(({ text }) => text.includes(MARKER)))
    const requests = commands.filter(({ text }) => /^"(eval|script|scan|s?subscribe)|halocksmith/.test(text))
    expect(requests).not.toEqual([])
    return requests.filter(({ address }) => address === marker.address).map(({ text }) => text)
  }
}

/** Sends `count` blocking commands, and resolves when the first one blocks. The returned function serves them all. */
async function block(deployment: Deployment, application: Application, count: number): Promise<() => Promise<void>> {
  const owner = await deployment.getOwner('job')
  const replies = Promise.all(Array.from({ length: count }, () => application.send('BLPOP', LIST, '0')))
  // A failed test closes the client before the replies arrive.
  replies.catch(() => {})
  await until(async () => (await deployment.listConnections()).some(({ fields }) => fields.flags?.includes('b')))
  return async () => {
    await owner.command('RPUSH', LIST, ...new Array(count).fill('item'))
    await settles(replies)
  }
}

/** Makes `waiter` wait for the lock `job`, and take it over from `holder`. */
async function handOver(holder: Locksmith, waiter: Locksmith): Promise<void> {
  const lock = await settles(holder.acquire('job'))
  const waiting = waiter.acquire('job')
  await waitForWaiters(holder, 'job')
  expect(await settles(lock.release())).toEqual({ released: true })
  await (await settles(waiting)).release()
}

describe.each(TOPOLOGIES)('%s', (topology) => {
  const deployment = useDeployment(topology)
  const kinds = getApplicationKinds(topology)

  test.for(kinds)("$name: no kind of request travels on the application's connection", async (kind) => {
    const { application, locksmith, rival } = await openBoth(deployment, kind)
    const listRequests = await watchConnection(deployment, application)

    await handOver(rival, locksmith)
    await locksmith.using('job', (lock) => lock.extend())
    await locksmith.once('job', { keepMs: 60_000 }, () => 'result')
    await locksmith.forget('job')
    await rival.acquire('job')
    await locksmith.query()
    expect(await locksmith.forceRelease('job')).toBe(1)

    expect(await listRequests()).toEqual([])
  })

  test.for(kinds)('$name: a holder renews and releases while a batch waits on the client', async (kind) => {
    const { application, locksmith, rival } = await openBoth(deployment, kind)
    const listRequests = await watchConnection(deployment, application)
    const owner = await deployment.getOwner('job')
    const lock = await locksmith.acquire('job', { ttlMs: 3_000 })
    const unblock = await block(deployment, application, BATCH_SIZE)

    const readLease = async () => String(await owner.command('HGETALL', '__halocksmith:{job}'))
    const lease = await readLease()
    await until(async () => (await readLease()) !== lease, { description: 'the lease is renewed', intervalMs: 50 })
    expect(await rival.tryAcquire('job')).toBeNull()
    expect(await settles(lock.release())).toEqual({ released: true })
    await handOver(rival, locksmith)

    await unblock()
    expect(await listRequests()).toEqual([])
  })

  test.for(kinds)('$name: a force release takes effect while the client is blocked, and spares the next holder', async (kind) => {
    const { application, locksmith, rival } = await openBoth(deployment, kind)
    await rival.acquire('job')
    const unblock = await block(deployment, application, 1)

    expect(await settles(locksmith.forceRelease('job'))).toBe(1)
    const next = await settles(locksmith.acquire('job'))

    await unblock()
    // Follows all that was queued on the client.
    await application.send('GET', MARKER)
    expect(await next.release()).toEqual({ released: true })
  })

  test.for(kinds)('$name: the first lock is granted once the client can tell its database', async (kind) => {
    const application = await deployment.connect(kind)
    const listRequests = await watchConnection(deployment, application)
    const unblock = await block(deployment, application, 1)

    const acquiring = openLocksmith({ client: application.client }).acquire('job')
    // A cluster has no database to ask for.
    if (topology === 'cluster') await settles(acquiring)
    await unblock()
    const lock = await settles(acquiring)
    expect(await deployment.listKeys()).toContain('0 __halocksmith:{job}')
    expect(await lock.release()).toEqual({ released: true })

    // The question for the client's database is no lock request.
    expect((await listRequests()).filter((text) => text.startsWith('"evalsha"'))).toEqual([])
  })

  // A cluster client cannot send MULTI as a plain command.
  test.for(topology === 'cluster' ? [] : kinds)("$name: no reply appears in the application's transaction", async (kind) => {
    const { application, locksmith, rival } = await openBoth(deployment, kind)
    await application.send('MULTI')
    await application.send('INCR', 'count')

    await handOver(rival, locksmith)
    await settles(locksmith.query())

    await application.send('INCR', 'count')
    expect(await application.send('EXEC')).toEqual([1, 2])
  })
})
