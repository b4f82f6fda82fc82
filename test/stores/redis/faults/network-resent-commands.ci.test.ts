import { onTestFinished, test } from 'vitest'
import { isInDefaultSuite, LIBRARIES } from '../../../support/clients/libraries.js'
import { expectNoRepeats } from '../../../support/faults/reconnects.js'
import { startProxy } from '../../../support/servers/proxy.js'
import { useRedis } from '../../../support/servers/redis.js'

/** C8. test/stores/redis/faults/network-reconnects.matrix.test.ts covers the other libraries, and Cluster. */

const redis = useRedis()

test.for(LIBRARIES.filter(isInDefaultSuite))('$name: a lost reply repeats no forceRelease, forget or fenced script', async (library) => {
  const proxy = await startProxy(redis)
  onTestFinished(() => proxy.close())
  const { raw, dispose } = await library.connect(proxy.port)
  onTestFinished(dispose)
  await expectNoRepeats(raw, [proxy])
})
