import { createRequire } from 'node:module'
import { metrics, trace } from '@opentelemetry/api'
import { registerInstrumentations } from '@opentelemetry/instrumentation'
import { afterEach, describe, expect, onTestFinished, test } from 'vitest'
import { createLocksmith, type Locksmith } from '../../src/index.js'
import * as source from '../../src/opentelemetry/index.js'
import { TestStore } from '../../src/testing/index.js'
import { Metrics, useTracing } from '../support/opentelemetry.js'
import { until } from '../support/util/until.js'

/** Which providers receive metrics and spans, and how many times. */

const { HalocksmithInstrumentation, instrumentLocks } = source
/** A second copy of the package: the built one. */
const built = createRequire(import.meta.url)('halocksmith/opentelemetry') as typeof source

const startTracing = useTracing()
afterEach(() => metrics.disable())

function makeLocksmith(): Locksmith {
  const locksmith = createLocksmith({ store: new TestStore() })
  onTestFinished(() => locksmith.close())
  return locksmith
}

const NAME = 'halocksmith_lock_name'
const countGrants = (sink: Metrics, labels = {}) => sink.sum('halocksmith_grants_total', labels)

function recordWarningCodes(): string[] {
  const codes: string[] = []
  const onWarning = (warning: Error & { code?: string }) => void codes.push(warning.code ?? warning.message)
  process.on('warning', onWarning)
  onTestFinished(() => void process.off('warning', onWarning))
  return codes
}

describe('when enabled more than once,', () => {
  test('a provider records each lock once, even with several copies of the package', async () => {
    const { spans } = startTracing()
    const sink = new Metrics()
    const options = { meterProvider: sink.provider }
    const instrumentations = [new HalocksmithInstrumentation(options), new built.HalocksmithInstrumentation(options)]
    const stops = [
      instrumentLocks(options),
      built.instrumentLocks(options),
      instrumentLocks({ ...options, tracerProvider: trace.getTracerProvider() }),
      registerInstrumentations({ instrumentations }),
    ]
    const locksmith = makeLocksmith()
    for (let i = 0; i < 5; i++) await locksmith.using('report', () => {})
    expect(await countGrants(sink)).toBe(5)
    expect(await sink.sum('halocksmith_hold_duration_count')).toBe(5)
    expect(spans()).toHaveLength(10)
    // Recording continues as long as one registration is left.
    while (stops.length > 0) {
      const before = await countGrants(sink)
      await locksmith.using('report', () => {})
      expect(await countGrants(sink)).toBe(before + 1)
      stops.shift()?.()
    }
    await locksmith.using('report', () => {})
    expect(await countGrants(sink)).toBe(9)
  })

  test('each of several providers records all locks, and continues when another is removed', async () => {
    const [first, second] = [new Metrics(), new Metrics()]
    const stop = instrumentLocks({ meterProvider: first.provider, nameOf: (name) => name })
    const locksmith = makeLocksmith()
    const lock = await locksmith.acquire('a')
    onTestFinished(instrumentLocks({ meterProvider: second.provider }))
    await locksmith.using('b', () => {})
    expect(await countGrants(first, { [NAME]: 'b' })).toBe(1)
    expect(await countGrants(second)).toBe(1)
    expect(await second.text()).not.toContain(NAME)
    stop()
    // The second provider also counts locks that were acquired before it was added.
    expect(await second.sum('halocksmith_holder_count')).toBe(1)
    expect(await second.sum('halocksmith_hold_age')).toBeGreaterThan(0)
    await lock.release()
    expect(await second.sum('halocksmith_holder_count')).toBe(0)
  })

  test('the most recent nameOf is used, with a warning', async () => {
    const codes = recordWarningCodes()
    const sink = new Metrics()
    const meterProvider = sink.provider
    const locksmith = makeLocksmith()
    const reload = () => instrumentLocks({ meterProvider, nameOf: (name) => name })
    for (const stop of [reload(), reload(), instrumentLocks({ meterProvider })]) onTestFinished(stop)
    await locksmith.using('a', () => {})
    expect(await countGrants(sink, { [NAME]: 'a' })).toBe(1)
    expect(codes).toEqual([])
    const stop = instrumentLocks({ meterProvider, nameOf: () => 'other' })
    await locksmith.using('a', () => {})
    expect(await countGrants(sink, { [NAME]: 'other' })).toBe(1)
    await until(() => codes.length > 0)
    expect(codes).toEqual(['HALOCKSMITH_NAME_OF'])
    stop()
    await locksmith.using('a', () => {})
    expect(await countGrants(sink, { [NAME]: 'a' })).toBe(2)
  })

  test('gauges report 0 after the instrumentation stops', async () => {
    const sink = new Metrics()
    const stop = instrumentLocks({ meterProvider: sink.provider })
    const locksmith = makeLocksmith()
    await locksmith.acquire('a')
    expect(await sink.sum('halocksmith_hold_age')).toBeGreaterThan(0)
    stop()
    for (let i = 0; i < 2; i++) expect(await sink.sum('halocksmith_hold_age')).toBe(0)
    // The reset does not hide the values of an instrumentation that starts immediately afterwards.
    instrumentLocks({ meterProvider: sink.provider })()
    onTestFinished(instrumentLocks({ meterProvider: sink.provider }))
    await locksmith.acquire('b')
    for (let i = 0; i < 2; i++) expect(await sink.sum('halocksmith_hold_age')).toBeGreaterThan(0)
  })
})

describe('the provider', () => {
  test('follows the global provider when it is set later or replaced', async () => {
    onTestFinished(instrumentLocks())
    const locksmith = makeLocksmith()
    await locksmith.acquire('held')
    for (const sink of [new Metrics(), new Metrics()]) {
      metrics.disable()
      metrics.setGlobalMeterProvider(sink.provider)
      const { spans } = startTracing()
      await locksmith.using('a', () => {})
      expect(await countGrants(sink)).toBe(1)
      expect(await sink.sum('halocksmith_holder_count')).toBe(1)
      expect(spans()).toHaveLength(2)
      trace.disable()
    }
  })

  /** Every order in which applications set up. `NodeSDK` registers first and then passes its provider, which is the global one by then. */
  const ORDERS: Record<string, (instrumentation: source.HalocksmithInstrumentation, global: Metrics) => void> = {
    'registered without a global provider': (instrumentation) => void registerInstrumentations({ instrumentations: [instrumentation] }),
    'registered before the global provider is set': (instrumentation, global) => {
      registerInstrumentations({ instrumentations: [instrumentation] })
      metrics.setGlobalMeterProvider(global.provider)
    },
    'registered after the global provider is set': (instrumentation, global) => {
      metrics.setGlobalMeterProvider(global.provider)
      registerInstrumentations({ instrumentations: [instrumentation] })
    },
    'in a NodeSDK': (instrumentation, global) => {
      registerInstrumentations({ instrumentations: [instrumentation] })
      metrics.setGlobalMeterProvider(global.provider)
      instrumentation.setMeterProvider(metrics.getMeterProvider())
    },
    'enabled manually': (instrumentation, global) => {
      instrumentation.enable()
      metrics.setGlobalMeterProvider(global.provider)
    },
  }

  test.each(Object.entries(ORDERS))('from the options is the only one that receives metrics: %s', async (_, start) => {
    const [explicit, global] = [new Metrics(), new Metrics()]
    const instrumentation = new HalocksmithInstrumentation({ meterProvider: explicit.provider })
    onTestFinished(() => instrumentation.disable())
    start(instrumentation, global)
    await makeLocksmith().using('a', () => {})
    expect([await countGrants(explicit), await countGrants(global)]).toEqual([1, 0])
  })

  test.each(Object.entries(ORDERS).slice(1))('defaults to the global provider: %s', async (_, start) => {
    const global = new Metrics()
    const instrumentation = new HalocksmithInstrumentation()
    onTestFinished(() => instrumentation.disable())
    start(instrumentation, global)
    await makeLocksmith().using('a', () => {})
    expect(await countGrants(global)).toBe(1)
  })

  test('that is set later takes over, including the held locks', async () => {
    const [explicit, later] = [new Metrics(), new Metrics()]
    const instrumentation = new HalocksmithInstrumentation({ meterProvider: explicit.provider })
    registerInstrumentations({ instrumentations: [instrumentation] })
    onTestFinished(() => instrumentation.disable())
    const lock = await makeLocksmith().acquire('a')
    instrumentation.setMeterProvider(later.provider)
    expect(await explicit.sum('halocksmith_holder_count')).toBe(0)
    expect(await later.sum('halocksmith_holder_count')).toBe(1)
    await lock.release()
    expect(await later.sum('halocksmith_hold_duration_count')).toBe(1)
  })

  test('is rejected if invalid', () => {
    const instrumentation = new HalocksmithInstrumentation()
    expect(() => instrumentation.setMeterProvider({} as never)).toThrow('meterProvider must have a method getMeter()')
    const meterProvider = {
      getMeter: () => {
        throw new Error('shut down')
      },
    }
    expect(() => instrumentLocks({ meterProvider })).toThrow('shut down')
    // The failed call left no state behind.
    instrumentLocks()()
  })
})
