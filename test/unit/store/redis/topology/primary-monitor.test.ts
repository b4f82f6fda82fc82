import { beforeEach, describe, expect, test } from 'vitest'
import type { RedisTarget } from '../../../../../src/store/redis/options/targets.js'
import { PrimaryMonitor } from '../../../../../src/store/redis/topology/primary-monitor.js'
import { FakeClock } from '../../../../../src/testing/fake-clock.js'

const target = (label: string): RedisTarget => ({ options: {}, label })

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

function createMonitor(staleAfterMs?: number): PrimaryMonitor {
  const resolver = {
    async findPrimary() {
      lookups += 1
      if (primary instanceof Error) throw primary
      return target(primary)
    },
    watchChanges: (onChange: () => void) => {
      notify = onChange
    },
    async close() {
      closed += 1
    },
  }
  return new PrimaryMonitor(resolver, clock, (reason) => moves.push(reason), staleAfterMs)
}

describe('resolves the primary', () => {
  test('before every connection attempt', async () => {
    const monitor = createMonitor()
    expect(monitor.label).toBe('the primary')
    expect((await monitor.resolvePrimary()).label).toBe('a:1')
    primary = 'b:1'
    expect((await monitor.resolvePrimary()).label).toBe('b:1')
    expect(monitor.label).toBe('b:1')
    // No change is reported, because the caller is already connecting to the new primary.
    expect(moves).toEqual([])
  })

  test('every second while requests are active, and for a minute after the last one', async () => {
    const monitor = createMonitor()
    await monitor.resolvePrimary()
    monitor.setBusy(true)
    await clock.advance(5_000)
    expect(lookups).toBe(6)
    monitor.setBusy(false)
    await clock.advance(120_000)
    expect(lookups).toBeLessThan(70)
    expect(clock.pending).toBe(0)
    monitor.setBusy(true)
    await clock.advance(1_000)
    expect(clock.pending).toBe(1)
    await monitor.close()
    expect(clock.pending).toBe(0)
    expect(closed).toBe(1)
  })

  test('on demand and on a notification, once for concurrent triggers', async () => {
    const monitor = createMonitor()
    await monitor.resolvePrimary()
    notify()
    void monitor.refresh()
    void monitor.refresh()
    await clock.advance(0)
    expect(lookups).toBe(2)
  })

  test('neither before the first connection nor after close()', async () => {
    const monitor = createMonitor()
    void monitor.refresh()
    expect(lookups).toBe(0)
    await monitor.resolvePrimary()
    await monitor.close()
    void monitor.refresh()
    monitor.setBusy(true)
    await clock.advance(5_000)
    expect(lookups).toBe(1)
  })
})

describe('reports', () => {
  test('a change of primary once, with both addresses', async () => {
    const monitor = createMonitor()
    await monitor.resolvePrimary()
    monitor.setBusy(true)
    await clock.advance(2_000)
    expect(moves).toEqual([])
    primary = 'b:1'
    await clock.advance(3_000)
    expect(moves).toEqual(['the primary changed from a:1 to b:1'])
  })

  test('nothing while the primary is unknown, because the connection is better evidence', async () => {
    const monitor = createMonitor()
    await monitor.resolvePrimary()
    monitor.setBusy(true)
    primary = new Error('no primary')
    await clock.advance(30_000)
    expect(moves).toEqual([])
    await expect(monitor.resolvePrimary()).rejects.toThrow('no primary')
  })

  test('an unknown primary once other clients may have switched to another one', async () => {
    const monitor = createMonitor(5_000)
    await monitor.resolvePrimary()
    monitor.setBusy(true)
    await clock.advance(10_000)
    primary = new Error('no majority')
    await clock.advance(4_000)
    expect(moves).toEqual([])
    await clock.advance(2_000)
    expect(moves).toEqual(['no majority'])
  })
})
