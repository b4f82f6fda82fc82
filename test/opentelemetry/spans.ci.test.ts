import { SpanStatusCode, trace } from '@opentelemetry/api'
import { registerInstrumentations } from '@opentelemetry/instrumentation'
import { expect, onTestFinished, test } from 'vitest'
import { HalocksmithInstrumentation, type InstrumentLocksOptions, instrumentLocks } from '../../src/opentelemetry/index.js'
import { startWaitsAtFirstReply } from '../support/faults/waits.js'
import { getRejection, useLocksmiths, waitForWaiters } from '../support/locksmiths.js'
import { expectedServerWaiters } from '../support/mode.mjs'
import { Metrics, useTracing } from '../support/opentelemetry.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'
import { read } from '../tidy/project-files.js'

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
const startTracing = useTracing()

function traced(options: InstrumentLocksOptions = {}) {
  const tracing = startTracing()
  onTestFinished(instrumentLocks(options))
  return tracing
}

/** Runs `work` in its own span, like a request handler. Resolves to the span's id. */
async function inRequest(name: string, work: () => Promise<unknown>): Promise<string> {
  return trace.getTracer('test').startActiveSpan(name, async (span) => {
    await work()
    span.end()
    return span.spanContext().spanId
  })
}

test('each request gets its own wait and hold spans, with accurate timestamps', async () => {
  const { spans } = traced({ nameOf: (name) => name.replace(/\d+/, '*') })
  const [first, second] = [makeLocksmith(), makeLocksmith()]
  const lock = await first.acquire('invoice:1')
  const calledAtMs = Date.now()
  const ids = ['one', 'two'].map((name) => inRequest(name, () => second.using('invoice:1', () => {})))
  await waitForWaiters(first, 'invoice:1', expectedServerWaiters(1, 2))
  const releasedAtMs = Date.now()
  await lock.release()
  for (const id of await Promise.all(ids)) {
    const children = spans().filter(({ parentSpanContext }) => parentSpanContext?.spanId === id)
    expect(children.map(({ name }) => name)).toEqual(['wait for lock', 'hold lock'])
    const [wait, hold] = children
    expect(wait?.attributes).toEqual({ 'halocksmith.lock.name': 'invoice:*', 'halocksmith.wait.outcome': 'granted' })
    expect(hold?.attributes).toEqual({ 'halocksmith.lock.name': 'invoice:*', 'halocksmith.fencing_token': expect.any(Number) })
    const toMs = ([seconds, nanos]: readonly [number, number]) => seconds * 1_000 + nanos / 1e6
    expect(toMs(wait?.duration ?? [0, 0])).toBeGreaterThan(1)
    // The wall clock has whole milliseconds.
    expect(toMs(wait?.startTime ?? [0, 0])).toBeGreaterThan(calledAtMs - 2)
    expect(toMs(wait?.endTime ?? [0, 0])).toBeGreaterThan(releasedAtMs - 2)
    expect(toMs(wait?.endTime ?? [0, 0])).toBeLessThan(Date.now() + 2)
  }
})

test('marks failed spans as errors without revealing the lock name', async () => {
  const { spans } = traced()
  const locksmith = makeLocksmith()
  const lock = await locksmith.acquire('secret')
  startWaitsAtFirstReply()
  await getRejection(makeLocksmith().acquire('secret', { waitMs: 10 }))
  await locksmith.forceRelease('secret')
  await until(() => lock.state === 'lost')
  const failed = spans().filter(({ status }) => status.code === SpanStatusCode.ERROR)
  expect(failed.map(({ name, attributes }) => [name, attributes['error.type']])).toEqual([
    ['wait for lock', 'LOCK_TIMEOUT'],
    ['hold lock', 'LOCK_LOST'],
  ])
  const exported = spans().map(({ name, attributes, status, events }) => ({ name, attributes, status, events }))
  expect(JSON.stringify(exported)).not.toContain('secret')
})

test('ends the span of a lock that is still held when the instrumentation stops', async () => {
  const { spans } = startTracing()
  const stop = instrumentLocks()
  await makeLocksmith().acquire('a')
  expect(spans().map(({ name }) => name)).toEqual(['wait for lock'])
  stop()
  expect(spans().map(({ name }) => name)).toEqual(['wait for lock', 'hold lock'])
})

test('works with registerInstrumentations, and uses providers that are set later', async () => {
  const { spans } = startTracing()
  const [before, metrics] = [new Metrics(), new Metrics()]
  const instrumentation = new HalocksmithInstrumentation({ nameOf: (name) => name })
  expect(instrumentation.instrumentationVersion).toBe(JSON.parse(read('package.json')).version)
  const unregister = registerInstrumentations({ instrumentations: [instrumentation], meterProvider: before.provider })
  expect(instrumentation.getConfig().enabled).toBe(true)
  instrumentation.setMeterProvider(metrics.provider)
  await makeLocksmith().using('a', () => {})
  instrumentation.setConfig({ nameOf: () => 'b' })
  await makeLocksmith().using('a', () => {})
  unregister()
  await makeLocksmith().using('a', () => {})
  expect(await before.sum('halocksmith_grants_total')).toBe(0)
  for (const name of ['a', 'b']) expect(await metrics.sum('halocksmith_grants_total', { halocksmith_lock_name: name })).toBe(1)
  expect(spans()).toHaveLength(4)
  expect(instrumentation.getConfig().enabled).toBe(false)
})
