import { expect, test } from 'vitest'
import { useLocksmiths } from '../../../support/locksmiths.js'
import { startProxy } from '../../../support/servers/proxy.js'
import { useRedis } from '../../../support/servers/redis.js'
import { IMITATION, useShardingProxy, useShards } from '../../../support/servers/shards.js'
import { eventually } from '../../../support/util/until.js'
import { createNames, findFreeNames } from './applications.js'

/** One grace record cannot stand for several servers. That must not end the checks for good. */

const proxy = useShardingProxy(IMITATION, useShards())
const plainServer = useRedis()
const makeLocksmith = useLocksmiths(proxy)

test('a loss is noticed again after the address has moved from a sharding proxy to a single server', async () => {
  const relay = await startProxy(proxy)
  const locksmith = makeLocksmith({ url: relay.url, graceMs: 60_000, onWarning: () => {} })
  const names = createNames('order')
  expect(await findFreeNames(locksmith, names)).toEqual(names)

  // The new server lacks the locks of the old ones.
  relay.routeTo({ host: plainServer.host, port: plainServer.port })
  relay.resetConnections()
  await eventually(() => locksmith.query(), { timeoutMs: 10_000 })
  const result = await locksmith.tryAcquire('report').catch((error) => error)
  expect(result).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('grace period') })
})
