import { afterEach, expect, test } from 'vitest'
import { type ConnectedClient, isCommon, LIBRARIES } from '../../support/clients/libraries.js'
import { eventsOf, free, useLocksmiths, waitersOf } from '../../support/locksmiths.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'

/** A server that takes no further connection, as small hosted ones do: what a program has must do, and locks need no second one. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
const libraries = LIBRARIES.filter((library) => isCommon(library) && library.of !== undefined && !library.skip)
let client: ConnectedClient | undefined

afterEach(async () => {
  await redis.command('CONFIG', 'SET', 'maxclients', 1_000)
  await client?.dispose()
})

test.each(libraries)('$name: locks over the connection that works, and says why waiters are late', async (library) => {
  client = await library.connect(redis.port)
  const { raw } = client
  await redis.command('CONFIG', 'SET', 'maxclients', (await redis.clientList()).length + 1)
  const [a, b] = [makeLocksmith({ client: raw as object }), makeLocksmith({ client: raw as object })]
  const warnings = await eventsOf('halocksmith:warning', async () => {
    const lock = await a.acquire('k')
    const next = b.acquire('k')
    await waitersOf(a, 'k')
    await lock.release()
    await (await next).release()
    await a.using('k', () => {})
    await free(b, 'k')
    await b.close()
  })
  expect(warnings.filter(({ code }) => code !== 'NO_WAKE_UP')).toEqual([])

  const told = await eventsOf('halocksmith:warning', async () => {
    const lock = await a.acquire('k')
    const next = makeLocksmith({ client: raw as object }).acquire('k')
    await waitersOf(a, 'k')
    await redis.command('CONFIG', 'SET', 'maxclients', 1_000)
    // From then on who waits is woken.
    await until(async () => (await redis.clientList()).some(({ fields }) => Number(fields.sub) > 0), { what: 'messages are heard' })
    await lock.release()
    await (await next).release()
  })
  for (const { message } of [...warnings, ...told]) expect(message).toMatch(/^messages can't be heard, and waiters poll/)
})
