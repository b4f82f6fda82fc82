import { MongoClient } from 'mongodb'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { guard } from '../../../src/fence/index.js'
import { createLocksmith } from '../../../src/index.js'
import { startWithClocks, useMachineClocks } from '../../support/processes/machine-clocks.js'
import { MongodbServer, SETUP_TIMEOUT_MS } from '../../support/servers/record-servers.js'
import { transactOnSession } from '../../support/store/guard-suite.js'
import { HOUR_MS, testLongPeriods, waitForPruningAt } from '../../support/store/long-period-suite.js'

const serverClocks = useMachineClocks()
let server: MongodbServer
beforeAll(async () => {
  server = await startWithClocks(serverClocks, () => MongodbServer.startNew('mongodb-standalone'))
  return () => server.dispose()
}, SETUP_TIMEOUT_MS)

testLongPeriods({
  getUrl: () => server.url(),
  serverClocks,
  // No message wakes the driver's thread at each step, and libuv's timeout overflows if its clock jumps by weeks.
  suspends: true,
  isStored: async (name) => (await server.command({ count: 'halocksmith', query: { _id: `__halocksmith:${name}` } }, 'app')).n > 0,
})

test('guard() works again after its record was pruned, and after that of the lock', { timeout: SETUP_TIMEOUT_MS }, async () => {
  const member = await startWithClocks(serverClocks, () => MongodbServer.startNew('mongodb-replica-set'))
  onTestFinished(() => member.dispose())
  await using client = new MongoClient(member.url())
  await using locksmith = createLocksmith({ client })
  const count = (pattern: RegExp) => client.db().collection<{ _id: string }>('halocksmith').countDocuments({ _id: pattern })
  const subject = { serverClocks, isStored: async (name: string) => (await count(new RegExp(`:${name}$`))) > 0 }
  const transact = transactOnSession(client, undefined)
  const runGuarded = () => locksmith.using('monthly', (lock) => transact(({ handle }) => guard(lock, handle)))
  await runGuarded()
  for (const [hours, records] of [
    [22, 2],
    [26, 1],
    [32 * 24, 0],
  ] as const) {
    await waitForPruningAt(hours * HOUR_MS, locksmith, subject)
    expect(await count(/:monthly/), `after ${hours} hours`).toBe(records)
    if (records < 2) await runGuarded()
  }
})
