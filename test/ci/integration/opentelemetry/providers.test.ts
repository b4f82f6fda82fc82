import { createRequire } from 'node:module'
import { metrics, trace } from '@opentelemetry/api'
import { registerInstrumentations } from '@opentelemetry/instrumentation'
import { afterEach, describe, expect, onTestFinished, test } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../../src/index.js'
import * as source from '../../../../src/opentelemetry/index.js'
import { TestStore } from '../../../../src/testing/index.js'
import { Metrics, useTracing } from '../../../support/opentelemetry.js'
import { until } from '../../../support/util/until.js'

/** Who gets metrics and spans, and how often. */

const { HalocksmithInstrumentation, instrumentLocks } = source
/** Another copy of the package: the one that is built. */
const built = createRequire(import.meta.url)('halocksmith/opentelemetry') as typeof source

const startTracing = useTracing()
afterEach(() => metrics.disable())

function makeLocksmith(): Locksmith {
  const locksmith = createLocksmith({ store: new TestStore() })
  onTestFinished(() => locksmith.close())
  return locksmith
}

const NAME = 'halocksmith_lock_name'
const grants = (to: Metrics, labels = {}) => to.sum('halocksmith_grants_total', labels)

function warnings(): string[] {
  const codes: string[] = []
  const listen = (warning: Error & { code?: string }) => void codes.push(warning.code ?? warning.message)
  process.on('warning', listen)
  onTestFinished(() => void process.off('warning', listen))
  return codes
}

describe('switched on more than once,', () => {
  test('a provider gets each lock once, from whichever copies of the package', async () => {
    const { spans } = startTracing()
    const to = new Metrics()
    const options = { meterProvider: to.provider }
    const instrumentations = [new HalocksmithInstrumentation(options), new built.HalocksmithInstrumentation(options)]
    const stops = [
      instrumentLocks(options),
      built.instrumentLocks(options),
      instrumentLocks({ ...options, tracerProvider: trace.getTracerProvider() }),
      registerInstrumentations({ instrumentations }),
    ]
    const locksmith = makeLocksmith()
    for (let i = 0; i < 5; i++) await locksmith.using('report', () => {})
    expect(await grants(to)).toBe(5)
    expect(await to.sum('halocksmith_hold_duration_count')).toBe(5)
    expect(spans()).toHaveLength(10)
    // Whoever is left goes on.
    while (stops.length > 0) {
      const before = await grants(to)
      await locksmith.using('report', () => {})
      expect(await grants(to)).toBe(before + 1)
      stops.shift()?.()
    }
    await locksmith.using('report', () => {})
    expect(await grants(to)).toBe(9)
  })

  test('each of several providers gets all locks, and stays when another goes', async () => {
    const [first, second] = [new Metrics(), new Metrics()]
    const stop = instrumentLocks({ meterProvider: first.provider, nameOf: (name) => name })
    const locksmith = makeLocksmith()
    const lock = await locksmith.acquire('a')
    onTestFinished(instrumentLocks({ meterProvider: second.provider }))
    await locksmith.using('b', () => {})
    expect(await grants(first, { [NAME]: 'b' })).toBe(1)
    expect(await grants(second)).toBe(1)
    expect(await second.text()).not.toContain(NAME)
    stop()
    // It knows of what was held before it came.
    expect(await second.sum('halocksmith_holder_count')).toBe(1)
    expect(await second.sum('halocksmith_hold_age')).toBeGreaterThan(0)
    await lock.release()
    expect(await second.sum('halocksmith_holder_count')).toBe(0)
  })

  test('names are shown by the last nameOf that was given, and a warning says so', async () => {
    const codes = warnings()
    const to = new Metrics()
    const meterProvider = to.provider
    const locksmith = makeLocksmith()
    const reload = () => instrumentLocks({ meterProvider, nameOf: (name) => name })
    for (const stop of [reload(), reload(), instrumentLocks({ meterProvider })]) onTestFinished(stop)
    await locksmith.using('a', () => {})
    expect(await grants(to, { [NAME]: 'a' })).toBe(1)
    expect(codes).toEqual([])
    const stop = instrumentLocks({ meterProvider, nameOf: () => 'other' })
    await locksmith.using('a', () => {})
    expect(await grants(to, { [NAME]: 'other' })).toBe(1)
    await until(() => codes.length > 0)
    expect(codes).toEqual(['HALOCKSMITH_NAME_OF'])
    stop()
    await locksmith.using('a', () => {})
    expect(await grants(to, { [NAME]: 'a' })).toBe(2)
  })

  test('what is not measured any more is shown as nothing', async () => {
    const to = new Metrics()
    const stop = instrumentLocks({ meterProvider: to.provider })
    const locksmith = makeLocksmith()
    await locksmith.acquire('a')
    expect(await to.sum('halocksmith_hold_age')).toBeGreaterThan(0)
    stop()
    for (let i = 0; i < 2; i++) expect(await to.sum('halocksmith_hold_age')).toBe(0)
    // What begins at once is not hidden by that.
    instrumentLocks({ meterProvider: to.provider })()
    onTestFinished(instrumentLocks({ meterProvider: to.provider }))
    await locksmith.acquire('b')
    for (let i = 0; i < 2; i++) expect(await to.sum('halocksmith_hold_age')).toBeGreaterThan(0)
  })
})

describe('the provider', () => {
  test('that is the global one is used also if it is set later, or replaced', async () => {
    onTestFinished(instrumentLocks())
    const locksmith = makeLocksmith()
    await locksmith.acquire('held')
    for (const to of [new Metrics(), new Metrics()]) {
      metrics.disable()
      metrics.setGlobalMeterProvider(to.provider)
      const { spans } = startTracing()
      await locksmith.using('a', () => {})
      expect(await grants(to)).toBe(1)
      expect(await to.sum('halocksmith_holder_count')).toBe(1)
      expect(spans()).toHaveLength(2)
      trace.disable()
    }
  })

  /** What programs do, in all orders. `NodeSDK` registers first, and then passes on its provider, which is the global one by then. */
  const ORDERS: Record<string, (instrumentation: source.HalocksmithInstrumentation, global: Metrics) => void> = {
    'registered without a global one': (instrumentation) => void registerInstrumentations({ instrumentations: [instrumentation] }),
    'registered before the global one is set': (instrumentation, global) => {
      registerInstrumentations({ instrumentations: [instrumentation] })
      metrics.setGlobalMeterProvider(global.provider)
    },
    'registered when the global one is set': (instrumentation, global) => {
      metrics.setGlobalMeterProvider(global.provider)
      registerInstrumentations({ instrumentations: [instrumentation] })
    },
    'in a NodeSDK': (instrumentation, global) => {
      registerInstrumentations({ instrumentations: [instrumentation] })
      metrics.setGlobalMeterProvider(global.provider)
      instrumentation.setMeterProvider(metrics.getMeterProvider())
    },
    'enabled by hand': (instrumentation, global) => {
      instrumentation.enable()
      metrics.setGlobalMeterProvider(global.provider)
    },
  }

  test.each(Object.entries(ORDERS))('that was given gets the metrics, and no other: %s', async (_, start) => {
    const [given, global] = [new Metrics(), new Metrics()]
    const instrumentation = new HalocksmithInstrumentation({ meterProvider: given.provider })
    onTestFinished(() => instrumentation.disable())
    start(instrumentation, global)
    await makeLocksmith().using('a', () => {})
    expect([await grants(given), await grants(global)]).toEqual([1, 0])
  })

  test.each(Object.entries(ORDERS).slice(1))('that is the global one gets them if none was given: %s', async (_, start) => {
    const global = new Metrics()
    const instrumentation = new HalocksmithInstrumentation()
    onTestFinished(() => instrumentation.disable())
    start(instrumentation, global)
    await makeLocksmith().using('a', () => {})
    expect(await grants(global)).toBe(1)
  })

  test('that is set later takes over, with the locks that are held', async () => {
    const [given, later] = [new Metrics(), new Metrics()]
    const instrumentation = new HalocksmithInstrumentation({ meterProvider: given.provider })
    registerInstrumentations({ instrumentations: [instrumentation] })
    onTestFinished(() => instrumentation.disable())
    const lock = await makeLocksmith().acquire('a')
    instrumentation.setMeterProvider(later.provider)
    expect(await given.sum('halocksmith_holder_count')).toBe(0)
    expect(await later.sum('halocksmith_holder_count')).toBe(1)
    await lock.release()
    expect(await later.sum('halocksmith_hold_duration_count')).toBe(1)
  })

  test('that is none is refused', () => {
    const instrumentation = new HalocksmithInstrumentation()
    expect(() => instrumentation.setMeterProvider({} as never)).toThrow('meterProvider must have a method getMeter()')
    const meterProvider = {
      getMeter: () => {
        throw new Error('shut down')
      },
    }
    expect(() => instrumentLocks({ meterProvider })).toThrow('shut down')
    // Nothing is left of it.
    instrumentLocks()()
  })
})
