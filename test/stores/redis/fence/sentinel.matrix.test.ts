// Repeats test/stores/redis/fence/fence.ci.test.ts with Sentinel clients.

import { setImmediate as turn } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { fence } from '../../../../src/fence/index.js'
import { representsAdapter } from '../../../support/clients/adapters.js'
import { SENTINEL_LIBRARIES } from '../../../support/clients/libraries.js'
import { useReplicaSet } from '../../../support/servers/replicas.js'

/** A fence is written to the primary that the sentinels report, and survives a failover. */

const replicas = useReplicaSet({ replicas: 1, sentinels: 3 })

test.each(SENTINEL_LIBRARIES.filter(representsAdapter))('$name: a fence survives a failover', async ({ connect }) => {
  const { raw, client: adapter, countListeners, dispose } = await connect(replicas.set)
  try {
    const before = countListeners?.()
    const [early, later] = [fence(1, raw), fence(2, raw)]
    expect(await early.set('a', '1')).toBe(true)
    expect(await later.set('a', '2')).toBe(true)
    await turn()
    expect(countListeners?.()).toBe(before)
    const primary = await replicas.set.primary()
    expect(await primary.command('WAIT', 1, 5_000)).toBe(1)
    await replicas.set.failover()
    // Until the library has found the new primary, the write fails or gets no reply.
    await expect.poll(() => early.set('a', '3').catch(() => 'not yet'), { timeout: 20_000 }).toBe(false)
    await turn()
    expect(countListeners?.()).toBe(before)
  } finally {
    await adapter.close()
    await dispose()
  }
})
