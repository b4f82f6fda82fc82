import { afterEach, expect, test } from 'vitest'
import { type ConnectedClient, isInDefaultSuite, LIBRARIES } from '../../support/clients/libraries.js'
import { collectEvents, useLocksmiths, waitForWaiters, waitUntilFree } from '../../support/locksmiths.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'

/** A server at its connection limit, as is common on small managed plans: locks must work over the application's existing connection. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
const libraries = LIBRARIES.filter((library) => isInDefaultSuite(library) && library.clientId !== undefined && !library.skip)
let client: ConnectedClient | undefined

afterEach(async () => {
  await redis.command('CONFIG', 'SET', 'maxclients', 1_000)
  await client?.dispose()
})

test.each(libraries)('$name: locks over the existing connection, and warns that waiters have to poll', async (library) => {
  client = await library.connect(redis.port)
  const { raw } = client
  await redis.command('CONFIG', 'SET', 'maxclients', (await redis.clientList()).length + 1)
  const [a, b] = [makeLocksmith({ client: raw as object }), makeLocksmith({ client: raw as object })]
  const warnings = await collectEvents('halocksmith:warning', async () => {
    const lock = await a.acquire('k')
    const next = b.acquire('k')
    await waitForWaiters(a, 'k')
    await lock.release()
    await (await next).release()
    await a.using('k', () => {})
    await waitUntilFree(b, 'k')
    await b.close()
  })
  expect(warnings.filter(({ code }) => code !== 'NO_WAKE_UP')).toEqual([])

  const laterWarnings = await collectEvents('halocksmith:warning', async () => {
    const lock = await a.acquire('k')
    const next = makeLocksmith({ client: raw as object }).acquire('k')
    await waitForWaiters(a, 'k')
    await redis.command('CONFIG', 'SET', 'maxclients', 1_000)
    // Once a connection is available, waiters are notified again.
    await until(async () => (await redis.clientList()).some(({ fields }) => Number(fields.sub) > 0), {
      description: 'the subscription is active',
    })
    await lock.release()
    await (await next).release()
  })
  for (const { message } of [...warnings, ...laterWarnings])
    expect(message).toMatch(/^Failed to subscribe to notifications, so waiters fall back to polling/)
})
