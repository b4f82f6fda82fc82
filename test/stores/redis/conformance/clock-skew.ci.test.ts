import { expect, onTestFinished, test } from 'vitest'
import { useMachineClocks } from '../../../support/processes/machine-clocks.js'
import { type TestRedis, useRedis } from '../../../support/servers/redis.js'
import { acquireOperation, createScriptRunner } from '../../../support/store/scripts.js'
import { testCases } from '../../../support/store/store-cases.js'
import { until } from '../../../support/util/until.js'
import { quorumSuite } from './quorum-store-suite.js'
import { redisStoreSuite } from './redis-store-suite.js'

/** Runs the clock skew cases against real servers whose wall clock differs from the machine's. */

const clocks = useMachineClocks()

/** Waits for the new time: Valkey reads the clock ten times a second, and Redis 8 stalls for a second after a rollback of years. */
async function setClock(aheadMs: number): Promise<void> {
  clocks.set({ wall: aheadMs })
  const isSet = async (server: TestRedis) => Math.abs(Number((await server.command('TIME'))[0]) * 1_000 - Date.now() - aheadMs) < 60_000
  await until(async () => (await Promise.all(skewedServers.map(isSet))).every(Boolean), { description: 'the servers report the new time' })
}

const isClockSkewCase = ({ name, skip }: { readonly name: string; readonly skip?: string | undefined }) =>
  name.startsWith('dates:') && skip === undefined

const skewedServers = Array.from({ length: 3 }, () => useRedis({ shared: true, env: clocks.env }))
const accurateServers = Array.from({ length: 2 }, () => useRedis({ shared: true }))
const redis = skewedServers[0] as (typeof skewedServers)[0]

testCases('one server', redisStoreSuite(redis, undefined, { setClock }).filter(isClockSkewCase))
testCases('one of three servers', quorumSuite([redis, ...accurateServers], { setClock }).filter(isClockSkewCase))
testCases('each of three servers', quorumSuite(skewedServers, { setClock }).filter(isClockSkewCase))

test('a token has 16 digits even if the server starts in 1970', async () => {
  onTestFinished(() => setClock(0))
  await setClock(Date.UTC(1970, 1) - Date.now())
  expect(await createScriptRunner(redis)(acquireOperation('h.1'))).toEqual([expect.stringMatching(/^1 \d{16} /)])
})
