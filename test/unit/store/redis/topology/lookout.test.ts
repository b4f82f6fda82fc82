import { beforeEach, describe, expect, test } from 'vitest'
import type { RedisTarget } from '../../../../../src/store/redis/options/servers.js'
import { Lookout } from '../../../../../src/store/redis/topology/lookout.js'
import { FakeClock } from '../../../../../src/testing/fake-clock.js'

const target = (describe: string): RedisTarget => ({ options: {}, describe })

let clock: FakeClock
let primary: string | Error
let lookups: number
let moves: string[]
let closed: number
let notify: () => void

beforeEach(() => {
  clock = new FakeClock()
  primary = 'a:1'
  lookups = 0
  moves = []
  closed = 0
})

function createMonitor(staleAfterMs?: number): Lookout {
  const resolver = {
    async find() {
      lookups += 1
      if (primary instanceof Error) throw primary
      return target(primary)
    },
    listen: (onChange: () => void) => {
      notify = onChange
    },
    async close() {
      closed += 1
    },
  }
  return new Lookout(resolver, clock, (reason) => moves.push(reason), staleAfterMs)
}

describe('resolves the primary', () => {
  test('before every connection attempt', async () => {
    const monitor = createMonitor()
    expect(monitor.describe).toBe('the primary')
    expect((await monitor.locate()).describe).toBe('a:1')
    primary = 'b:1'
    expect((await monitor.locate()).describe).toBe('b:1')
    expect(monitor.describe).toBe('b:1')
    // No change is reported, because the caller is already connecting to the new primary.
    expect(moves).toEqual([])
  })

  test('every second while requests are active, and for a minute after the last one', async () => {
    const monitor = createMonitor()
    await monitor.locate()
    monitor.use(true)
    await clock.advance(5_000)
    expect(lookups).toBe(6)
    monitor.use(false)
    await clock.advance(120_000)
    expect(lookups).toBeLessThan(70)
    expect(clock.pending).toBe(0)
    monitor.use(true)
    await clock.advance(1_000)
    expect(clock.pending).toBe(1)
    await monitor.close()
    expect(clock.pending).toBe(0)
    expect(closed).toBe(1)
  })

  test('on demand and on a notification, once for concurrent triggers', async () => {
    const monitor = createMonitor()
    await monitor.locate()
    notify()
    monitor.look()
    monitor.look()
    await clock.advance(0)
    expect(lookups).toBe(2)
  })

  test('neither before the first connection nor after close()', async () => {
    const monitor = createMonitor()
    monitor.look()
    expect(lookups).toBe(0)
    await monitor.locate()
    await monitor.close()
    monitor.look()
    monitor.use(true)
    await clock.advance(5_000)
    expect(lookups).toBe(1)
  })
})

describe('reports', () => {
  test('a change of primary once, with both addresses', async () => {
    const monitor = createMonitor()
    await monitor.locate()
    monitor.use(true)
    await clock.advance(2_000)
    expect(moves).toEqual([])
    primary = 'b:1'
    await clock.advance(3_000)
    expect(moves).toEqual(['the primary is b:1 now, and not a:1'])
  })

  test('nothing while the primary is unknown, because the connection is better evidence', async () => {
    const monitor = createMonitor()
    await monitor.locate()
    monitor.use(true)
    primary = new Error('no primary')
    await clock.advance(30_000)
    expect(moves).toEqual([])
    await expect(monitor.locate()).rejects.toThrow('no primary')
  })

  test('an unknown primary once other clients may have switched to another one', async () => {
    const monitor = createMonitor(5_000)
    await monitor.locate()
    monitor.use(true)
    await clock.advance(10_000)
    primary = new Error('no majority')
    await clock.advance(4_000)
    expect(moves).toEqual([])
    await clock.advance(2_000)
    expect(moves).toEqual(['no majority'])
  })
})
