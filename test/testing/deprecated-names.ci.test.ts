import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { createLocksmith } from '../../src/index.js'
import * as memory from '../../src/memory.js'
import { adaptClient } from '../../src/store/redis/clients/detect.js'
import * as clients from '../../src/store/redis/clients/index.js'
import * as testing from '../../src/testing/index.js'
import { type ConnectedClient, getLibrary, LIBRARIES } from '../support/clients/libraries.js'
import { getSelectMethods, type SelectDatabase } from '../support/clients/select-database.js'
import { ON_ALL_STORES, type ReleasedVersion, unpackRelease } from '../support/released.js'
import { useRedis } from '../support/servers/redis.js'

/** Stores, adapters and harnesses that use the deprecated names work with the current version, and the other way around. */

const require = createRequire(import.meta.url)
const releasedDir = dirname(unpackRelease(ON_ALL_STORES[0] as ReleasedVersion))
const released = {
  memory: require(join(releasedDir, 'memory.js')) as typeof memory,
  testing: require(join(releasedDir, 'testing/index.js')) as typeof testing,
  clients: require(join(releasedDir, 'store/redis/clients/index.js')) as typeof clients,
}

const TIMES = { claimWindowMs: 400, checkEveryMs: 100, waiterLifeMs: 1_500 }

function createHarness(Store: typeof memory.MemoryStore, flags: Partial<testing.StoreHarness>): testing.StoreHarness {
  return Object.freeze({
    ...TIMES,
    ...flags,
    async open() {
      const clock = new testing.FakeClock()
      const store = new Store({ ...TIMES, clock })
      return { store, advance: (ms: number) => clock.advance(ms), close: () => store.close() }
    },
  })
}

describe.each([
  ['the released MemoryStore in the current suite', released.memory.MemoryStore, testing, released.memory, memory],
  ['MemoryStore in the released suite', memory.MemoryStore, released.testing, memory, released.memory],
])('%s', (_, Store, { storeConformance }, storeModule, suiteModule) => {
  // The suite checks errors with `instanceof`, and each copy of the package has its own class.
  Object.defineProperty(suiteModule.StoreFailure, Symbol.hasInstance, {
    value(this: object, error: object) {
      const isInstance = (Class: object) => Function.prototype[Symbol.hasInstance].call(Class, error)
      return isInstance(this) || isInstance(this === suiteModule.StoreFailure ? storeModule.StoreFailure : storeModule.OptionFailure)
    },
  })
  const flags = { seesWhoIsGone: true, knowsOutcomes: true, canReleaseOne: true, canSteal: true, canDowngrade: true, canChangeLimit: true }
  for (const { name, skip, run } of storeConformance(createHarness(Store, flags))) if (skip === undefined) test(name, run)
})

test.each([
  ['seesWhoIsGone', 'detectsDeadWaiters'],
  ['knowsOutcomes', 'cachesResults'],
  ['knowsDeath', 'detectsProcessExit'],
])('%s in a harness enables the same cases as %s', (deprecatedName, name) => {
  const getSkips = (flags: object) => testing.storeConformance(createHarness(memory.MemoryStore, flags)).map(({ skip }) => skip)
  expect(getSkips({ [deprecatedName]: true })).toEqual(getSkips({ [name]: true }))
  expect(getSkips({ [deprecatedName]: true })).not.toEqual(getSkips({}))
})

test('asksRegularly in a harness is read as polls', async () => {
  const read = vi.fn(() => true)
  const harness = Object.defineProperty({ ...createHarness(memory.MemoryStore, {}) }, 'asksRegularly', { get: read })
  for (const { name, skip, run } of testing.storeConformance(harness)) if (name.startsWith('queue') && skip === undefined) await run()
  expect(read).toHaveBeenCalled()
})

describe('client adapters', () => {
  const redis = useRedis()
  const library = getLibrary(LIBRARIES, 'ioredis 6')
  const RENAMED = [
    ['hidesServers', 'isShardingProxy'],
    ['follows', 'followsPrimary'],
    ['problem', 'lastError'],
    ['lookAgain', 'refreshTopology'],
    ['keepDatabase', 'pinDatabase'],
    ['commandLast', 'sendOnExit'],
  ] as const

  async function connect(): Promise<ConnectedClient> {
    const connected = await library.connect(redis.port)
    onTestFinished(() => connected.dispose())
    return connected
  }

  test.each(RENAMED)('%s of a custom adapter is read as %s', (deprecatedName, name) => {
    const value = Symbol(name)
    const adapter = Object.freeze({ command() {}, keepProcessAlive() {}, [deprecatedName]: value })
    expect(adaptClient(adapter)[name]).toBe(value)
    expect(clients.toRedisClient(adapter)).toBe(adapter)
  })

  test.each(RENAMED)('%s of a built-in adapter is an alias of %s', async (deprecatedName, name) => {
    const adapter = clients.toRedisClient((await connect()).raw)
    expect(adapter[deprecatedName]).toEqual(adapter[name])
    await adapter.close()
    const value = Symbol(name)
    Object.assign(adapter, { [deprecatedName]: value })
    expect([adapter[deprecatedName], adapter[name]]).toEqual([value, value])
  })

  test.each([
    ['released', released.clients],
    ['current', clients],
  ])('a locksmith calls keepDatabase() of a Proxy around a %s adapter', async (_, { toRedisClient }) => {
    const adapter = toRedisClient((await connect()).raw)
    // Loads the script, because the NOSCRIPT error of another copy of the package is not recognized.
    const loader = createLocksmith({ client: (await connect()).raw })
    await loader.using('a', () => undefined)
    await loader.close()
    const keepDatabase = vi.fn()
    const client = new Proxy(adapter, { get: (target, key) => (key === 'keepDatabase' ? keepDatabase : Reflect.get(target, key)) })
    const locksmith = createLocksmith({ client })
    expect(await locksmith.using('a', () => 42)).toBe(42)
    expect(keepDatabase).toHaveBeenCalledOnce()
    await locksmith.close()
  })

  test('a released adapter passes the current case that selects another database', async () => {
    const [{ toRedisClient }, { clientConformance }] = [released.clients, testing]
    const make = async () => {
      const connected = await library.connect(redis.port)
      return { ...connected, client: toRedisClient(connected.raw) }
    }
    const select = (connected: testing.ClientUnderTest, database: number) =>
      (getSelectMethods(library.name)['its method'] as SelectDatabase)((connected as ConnectedClient).raw, database)
    const harness = { make, command: (...args: string[]) => redis.command(...args), resends: true }
    const withoutSelect = clientConformance(harness, 'publish')
    const cases = clientConformance({ ...harness, select }, 'publish').filter(({ skip }, i) => skip !== withoutSelect[i]?.skip)
    expect(cases).not.toEqual([])
    for (const { run } of cases) await run()
  })
})
