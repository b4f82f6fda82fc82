import { afterEach, expect, test, vi } from 'vitest'
import { withNativeTimers, withSyncImmediates } from '../../../../src/util/time/with-native-timers.js'

const NAMES = ['setTimeout', 'clearTimeout', 'setInterval', 'clearInterval', 'setImmediate', 'clearImmediate', 'queueMicrotask'] as const
const timers = () => [...NAMES.map((name) => globalThis[name]), process.nextTick]
const nativeTimers = timers()

afterEach(() => {
  vi.useRealTimers()
  vi.restoreAllMocks()
})

test('installs the native timers during the call and restores the fake timers afterwards', () => {
  vi.useFakeTimers({ toFake: [...NAMES] })
  vi.spyOn(process, 'nextTick')
  const fakes = timers()
  expect(fakes).not.toEqual(nativeTimers)
  const snapshots = withNativeTimers(() => [timers(), withNativeTimers(timers)])
  for (const snapshot of snapshots) for (const [i, timer] of snapshot.entries()) expect(timer).toBe(nativeTimers[i])
  for (const [i, timer] of timers().entries()) expect(timer).toBe(fakes[i])
})

test('restores the globals if the call throws, including a deleted timer', () => {
  vi.stubGlobal('setImmediate', undefined)
  Reflect.deleteProperty(globalThis, 'setImmediate')
  const call = () => {
    expect(globalThis.setImmediate).toBe(nativeTimers[4])
    throw new Error('no')
  }
  expect(() => withNativeTimers(call)).toThrow('no')
  expect('setImmediate' in globalThis).toBe(false)
  vi.unstubAllGlobals()
  expect(timers()).toEqual(nativeTimers)
})

test('runs setImmediate() callbacks synchronously for use at process exit', () => {
  const written: number[] = []
  withSyncImmediates(() => setImmediate((n: number) => written.push(n), 1))
  expect(written).toEqual([1])
  expect(timers()).toEqual(nativeTimers)
})
