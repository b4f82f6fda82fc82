import { afterEach, expect, test, vi } from 'vitest'

vi.mock('node:os', () => ({ uptime: () => 12.5 }))

afterEach(() => {
  vi.restoreAllMocks()
  vi.useRealTimers()
  vi.resetModules()
})

test('exports the native clocks and timers even if it is loaded under fake timers', async () => {
  const real = { setTimeout, clearTimeout, setInterval, clearInterval, setImmediate, clearImmediate, queueMicrotask }
  const { now } = Date
  vi.useFakeTimers({ now: 5_000, toFake: [...(Object.keys(real) as (keyof typeof real)[]), 'Date'] })
  vi.resetModules()
  const node = await import('../../../../src/util/time/native-timers.js')
  expect(Date.now()).toBe(5_000)
  expect(node).toMatchObject(real)
  expect(node.wallMs).toBe(now)
  expect(node.formatIsoDate(0)).toBe('1970-01-01T00:00:00Z')
})

test('converts hrtime, CPU time and uptime to milliseconds', async () => {
  vi.spyOn(process, 'hrtime').mockReturnValue([2, 3_500_000])
  vi.spyOn(process, 'cpuUsage').mockReturnValue({ user: 5_000, system: 2_000 })
  vi.resetModules()
  const node = await import('../../../../src/util/time/native-timers.js')
  expect(node.hrtimeMs()).toBe(2_003.5)
  expect(node.cpuMs()).toBe(7)
  expect(node.uptimeMs()).toBe(12_500)
})

test('exports the native timers if node:timers is faked too, as by Sinon', async () => {
  const real = { setTimeout, clearTimeout, setInterval, clearInterval, setImmediate, clearImmediate }
  const names = Object.keys(real) as (keyof typeof real)[]
  vi.useFakeTimers({ toFake: names })
  const fakes = Object.fromEntries(names.map((name) => [name, globalThis[name]]))
  vi.spyOn(process, 'getBuiltinModule').mockReturnValueOnce(fakes as never)
  expect(await import('../../../../src/util/time/native-timers.js')).toMatchObject(real)
})
