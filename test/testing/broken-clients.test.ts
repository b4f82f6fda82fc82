import { expect, test } from 'vitest'
import type { RedisClient } from '../../src/store/redis/clients/client.js'
import { type ClientHarness, type ClientUnderTest, clientConformance } from '../../src/testing/conformance/client/suite.js'
import { type ConnectedClient, getLibrary, LIBRARIES } from '../support/clients/libraries.js'
import { getSelectMethods, type SelectDatabase } from '../support/clients/select-database.js'
import { useRedis } from '../support/servers/redis.js'

/** The published suite detects adapters that violate the contract, and skips a rule for adapters that predate it. */

const redis = useRedis()
const library = getLibrary(LIBRARIES, 'ioredis 6')
const CASE_NAME = 'keeps scripts, SCAN and TYPE in the pinned database when the application selects another'

/** Returns the adapter members to override. `second` is another adapter for the same client. */
type Override = (client: RedisClient, second: RedisClient) => Partial<RedisClient>

function findCase(override: Override, rest: Partial<ClientHarness> = {}) {
  const createClient = async (): Promise<ClientUnderTest> => {
    const connected = await library.connect(redis.port)
    const overrides = override(connected.client, connected.createAdapter())
    const client = new Proxy(connected.client, {
      get(target, name, receiver) {
        if (name in overrides) return overrides[name as keyof RedisClient]
        const value = Reflect.get(target, name, receiver)
        return typeof value === 'function' ? value.bind(target) : value
      },
    })
    return { ...connected, client }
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
