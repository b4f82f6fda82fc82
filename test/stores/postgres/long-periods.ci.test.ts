import { beforeAll, expect, test } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { startWithClocks, useMachineClocks } from '../../support/processes/machine-clocks.js'
import { PostgresServer } from '../../support/servers/postgres-server.js'
import { testLongPeriods } from '../../support/store/long-period-suite.js'

const serverClocks = useMachineClocks()
let server: PostgresServer
beforeAll(async () => {
  server = await startWithClocks(serverClocks, () => PostgresServer.startNew())
  return () => server.dispose()
})

testLongPeriods({
  getUrl: () => server.url(),
  serverClocks,
  isStored: async (name) =>
    (await server.query('SELECT FROM halocksmith.halocksmith WHERE name = $1', [`__halocksmith:${name}`])).length > 0,
})

test('connects with a connect_timeout of a month', async () => {
  await using locksmith = createLocksmith({ url: `${server.url()}?connect_timeout=2592000` })
  expect(await locksmith.using('patient', () => 'ran')).toBe('ran')
})
