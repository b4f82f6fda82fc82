import { expect, onTestFinished, test } from 'vitest'
import type { RedisClient } from '../../src/store/redis/clients/client.js'
import { type ClientHarness, type ClientUnderTest, clientConformance } from '../../src/testing/conformance/client/suite.js'
import { createCustomAdapter } from '../support/clients/custom-adapter.js'
import { type ConnectedClient, getLibrary, LIBRARIES } from '../support/clients/libraries.js'
import { getSelectMethods, type SelectDatabase } from '../support/clients/select-database.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'

/** The published suite detects adapters that violate the contract, and skips a rule for adapters that predate it. */

const redis = useRedis()
const library = getLibrary(LIBRARIES, 'ioredis 6')
const CASE_NAME = 'keeps scripts, SCAN and TYPE in the pinned database when the application selects another'

/** Returns the adapter members to override. `unpinned` follows the database that the application selects. */
type Override = (client: RedisClient, unpinned: RedisClient) => Partial<RedisClient>

/** An adapter that moves to a dedicated connection when its database is pinned. */
function createPinningAdapter(connected: ConnectedClient): RedisClient {
  const unpinned = createCustomAdapter(connected.raw)
  let pinned: RedisClient | undefined
  onTestFinished(() => pinned?.close())
  return {
    ...unpinned,
    pinDatabase: () => {
      pinned = connected.client
    },
    command: async (args) => {
      const client = pinned ?? unpinned
      await until(() => client.isUp)
      return client.command(args)
    },
  }
}

function findCase(override: Override, rest: Partial<ClientHarness> = {}) {
  const createClient = async (): Promise<ClientUnderTest & { raw: unknown }> => {
    const connected = await library.connect(redis.port)
    const adapter = createPinningAdapter(connected)
    return {
      raw: connected.raw,
      dispose: connected.dispose,
      client: { ...adapter, ...override(adapter, createCustomAdapter(connected.raw)) },
    }
  }
  const select = (connected: ClientUnderTest, database: number) =>
    (getSelectMethods(library.name)['its method'] as SelectDatabase)((connected as ConnectedClient).raw, database)
  const harness = { make: createClient, command: (...args: string[]) => redis.command(...args), resends: true, select, ...rest }
  return clientConformance(harness, 'publish').find(({ name }) => name === CASE_NAME)
}

test.each<[string, Override, RegExp]>([
  ['follows the database that the application selects', () => ({ pinDatabase: () => {} }), /must not run in the selected database/],
  ['cannot pin the database', () => ({ pinDatabase: undefined }), /must implement pinDatabase/],
  [
    'runs scripts in the pinned database, but scans the selected one',
    (client, second) => ({ command: (args, key) => (args[0] === 'SCAN' ? second : client).command(args, key) }),
    /deep-equal/,
  ],
])('fails an adapter that %s', async (_, override, message) => {
  await expect(findCase(override)?.run()).rejects.toThrow(message)
})

test('passes a conforming adapter, and skips the case if the harness cannot select a database', async () => {
  await findCase(() => ({}))?.run()
  expect(findCase(() => ({}), { select: undefined })?.skip).toBe('the harness does not implement select()')
})
