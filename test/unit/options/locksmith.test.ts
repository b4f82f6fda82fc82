import { describe, expect, test } from 'vitest'
import { ACQUIRE_DEFAULTS } from '../../../src/options/acquire.js'
import { type LocksmithOptions, resolveLocksmithOptions } from '../../../src/options/locksmith.js'
import { ALL_STORES } from '../../../src/store/all-stores.js'
import { MemoryStore } from '../../../src/store/memory/memory-store.js'
import { DiscoveringStore } from '../../../src/store/redis/topology/discovering-store.js'
import { expectOptionError } from '../../support/option-error.js'
import { FakeStore } from '../../support/store/fake-store.js'

/** Resolves the options and opens the store, as `createLocksmith()` does. */
function setUp(options: LocksmithOptions) {
  const { storeConfig, ...settings } = resolveLocksmithOptions(ALL_STORES, options)
  return { ...settings, store: storeConfig.provider.open(storeConfig.settings), ownsStore: storeConfig.ownsStore }
}

describe('locksmith options', () => {
  const store = new FakeStore()

  test('have the documented defaults', () => {
    // A built-in store, because a custom one is wrapped in an adapter.
    const memoryStore = new MemoryStore()
    const setup = setUp({ store: memoryStore })
    expect(setup).toEqual({
      store: memoryStore,
      ownsStore: false,
      defaults: expect.objectContaining(ACQUIRE_DEFAULTS),
      label: undefined,
      handoffLimits: { maxCount: 16, maxDurationMs: 50 },
      detectDeadlocks: true,
      graceMs: 30_000,
      renewInThread: { stallHint: '', storeConfig: undefined },
    })
    expect(Object.isFrozen(setup.defaults)).toBe(true)
  })

  test('set the defaults for every acquire', () => {
    expect(setUp({ store, ttlMs: 500, waitMs: 0, name: 'me' })).toMatchObject({
      defaults: { ttlMs: 500, waitMs: 0 },
      label: 'me',
    })
  })

  test('set the handoff count and time limits', () => {
    expect(setUp({ store, handOverLimit: 0, handOverMs: 1 }).handoffLimits).toEqual({ maxCount: 0, maxDurationMs: 1 })
    expect(setUp({ store, handOverLimit: 1_000_000 }).handoffLimits).toEqual({ maxCount: 1_000_000, maxDurationMs: 50 })
  })

  test.each([
    [{ ttlMs: 19 }, 'ttlMs'],
    [{ handOverLimit: -1 }, 'handOverLimit'],
    [{ handOverLimit: 1.5 }, 'handOverLimit'],
    [{ handOverLimit: 1_000_001 }, 'handOverLimit'],
    [{ handOverMs: 0 }, 'handOverMs'],
    [{ handOverMs: '50' }, 'handOverMs'],
    [{ batchLimit: 0 }, 'batchLimit'],
    [{ batchLimit: 1_025 }, 'batchLimit'],
    [{ store, batchLimit: 5 }, 'batchLimit'],
    [{ protocol: 'redlock' }, 'protocol'],
    [{ store, protocol: 'setnx' }, 'protocol'],
    [{ store, pollMs: 100 }, 'pollMs'],
    [{ pollMs: 100 }, 'pollMs'],
    [{ protocol: 'queue', pollMs: 100 }, 'pollMs'],
    [{ protocol: 'setnx', pollMs: 9 }, 'pollMs'],
    [{ waitMs: Number.NaN }, 'waitMs'],
    [{ name: 5 }, 'name'],
    [{ name: 'x'.repeat(257) }, 'name'],
    [{ minReplicas: 1.5 }, 'minReplicas'],
    [{ prefix: 5 }, 'prefix'],
    [{ hostname: 'x' }, 'hostname'],
    [{ retries: 3 }, 'retries'],
    [{ redis: 5 }, 'redis'],
    [{ nodes: 'x' }, 'nodes'],
    [{ nodes: [] }, 'nodes'],
    [{ nodes: ['127.0.0.1:1', 1] }, 'nodes'],
    [{ sentinels: [] }, 'sentinels'],
    [{ sentinels: [1, 1] }, 'sentinels'],
    [{ sentinels: [1], nodes: [2] }, 'sentinels'],
    [{ sentinels: [1], sentinelName: 5 }, 'sentinelName'],
    [{ redis: { host: 'x' }, sentinelName: 'mymaster' }, 'sentinelName'],
    [{ nodes: [1, 2, 3], failover: true }, 'failover'],
    [{ nodes: [1, 2], failover: 'promote' }, 'failover'],
    [{ sentinels: [1, 2, 3], failover: 'promote' }, 'failover'],
    [{ url: 'redis://x', failover: 'promote' }, 'failover'],
    [{ redis: { host: 'x' }, failover: 'promote' }, 'failover'],
    [{ nodes: [1, 2, { socket: { path: '/run/redis.sock' } }], failover: 'promote' }, 'failover'],
    [{ nodes: [1, 2, 3], failoverAfterMs: 5_000 }, 'failoverAfterMs'],
    [{ nodes: [1, 2, 3], failover: 'none', failoverAfterMs: 5_000 }, 'failoverAfterMs'],
    [{ nodes: [1, 2, 3], failover: 'promote', failoverAfterMs: 999 }, 'failoverAfterMs'],
    [{ url: 'redis://x', sentinelName: 'mymaster' }, 'sentinelName'],
    [{ url: 'http://x' }, 'url'],
    [{ url: 'a:1,b:2', failover: 'promote' }, 'failover'],
    [{ client: {} }, 'client'],
    [{ client: {}, redis: {} }, 'redis'],
    [{ store: 5 }, 'store'],
    [{ store: {} }, 'store'],
    [{ store, prefix: 'p' }, 'prefix'],
    [{ store, redis: {} }, 'redis'],
    [{ url: 'redis://x', nodes: ['x'] }, 'nodes'],
    [{ client: {}, store }, 'store'],
    [{ url: 'redis://x', client: {} }, 'client'],
  ])('are rejected: %j, because of %s', (options, option) => {
    expect(expectOptionError(() => setUp(options as object)).option).toBe(option)
  })

  test.each([
    [{ redisClient: {} }, 'Use client'],
    [{ timeout: 120 }, 'Use ttlMs, in milliseconds'],
    [{ retries: 3 }, 'Use waitMs'],
    [{ host: 'h' }, 'Use redis: { host }'],
    [{ password: 'secret' }, 'Use redis: { password }'],
  ])('are rejected with the correct option name as a hint: %j', (options, hint) => {
    const { message } = expectOptionError(() => setUp(options as object))
    expect(message).toContain(hint)
    expect(message).not.toContain('secret')
  })

  test.each(['h:6380,password=secret,ssl=True', 'h:6380:secret', 'me:secret@h'])(
    'redact a connection string in the wrong option: %s',
    (text) => {
      for (const option of ['options', 'nodes', 'sentinels', 'redis', 'client', 'store']) {
        const options = option === 'options' ? text : { [option]: text }
        const error = expectOptionError(() => setUp(options as object))
        expect(error.option).toBe(option)
        expect(error.message).not.toContain('secret')
      }
      const { option, message } = expectOptionError(() => setUp({ [text]: true } as object))
      expect(`${option}: ${message}`).not.toContain('secret')
    },
  )

  test.each([null, 5, 'redis://x', []])('must be an object, not %j', (options) => {
    expect(expectOptionError(() => setUp(options as never)).option).toBe('options')
  })

  test.each(['redis://x', 'file:locks'])('are rejected with a hint to use url if they are the connection string %s', (address) => {
    expect(expectOptionError(() => setUp(address as never)).message).toContain('For a URL, use { url: … }')
  })

  test('may be frozen and reused', () => {
    const options = Object.freeze({ nodes: Object.freeze(['127.0.0.1:1']) as string[], redis: Object.freeze({ database: 2 }), ttlMs: 100 })
    expect(setUp(options).defaults).toEqual(setUp(options).defaults)
    expect(options).toEqual({ nodes: ['127.0.0.1:1'], redis: { database: 2 }, ttlMs: 100 })
  })

  test('treat a URL with several hosts as a list of nodes', () => {
    for (const options of [{ url: 'a:1,b:2,c:3' }, { redis: { url: 'redis://a:1,b:2,c:3' } }, { nodes: ['a:1', 'b:2', 'c:3'] }]) {
      expect(setUp({ ...options, failover: 'promote' }).store).toBeInstanceOf(DiscoveringStore)
    }
  })

  test('accept sentinelName with nodes, which may turn out to be sentinels', () => {
    for (const options of [{ nodes: ['a:1'] }, { url: 'a:1,b:2' }, { sentinels: ['a:1'] }]) {
      expect(setUp({ ...options, sentinelName: 'mymaster' }).store).toBeInstanceOf(DiscoveringStore)
    }
  })

  test('are rejected with the name of the missing method if the store is incomplete', () => {
    const { message } = expectOptionError(() => setUp({ store: { listen() {} } as never }))
    expect(message).toContain('it has no acquire()')
  })
})
