import { createRequire } from 'node:module'
import { metrics, trace } from '@opentelemetry/api'
import fc from 'fast-check'
import { afterEach, describe, expect, test } from 'vitest'
import * as dashboards from '../../src/dashboard/index.js'
import * as fencing from '../../src/fence/index.js'
import * as main from '../../src/index.js'
import * as memory from '../../src/memory.js'
import * as nestjs from '../../src/nestjs/index.js'
import * as opentelemetry from '../../src/opentelemetry/index.js'
import * as store from '../../src/store/index.js'
import * as clients from '../../src/store/redis/clients/index.js'
import * as testing from '../../src/testing/index.js'
import { inMode } from '../support/mode.mjs'
import { anything, expectNoPollution, isWorking, made, optionsOf, runs, SECRET, text, whole } from '../support/util/fuzz.js'

/**
 * Calls every export of the package with arbitrary arguments. Each call must succeed, or fail with LOCK_OPTION before any request is sent.
 * An export or method that is missing from these tables fails the completeness test of its table.
 */

const { createLocksmith } = main

const address = fc.oneof(
  fc.constantFrom<unknown>('h', 'h:1', '::1', '[::1]:1', 1, '1', 'redis://me:open%20sesame@h:1', 'rediss://h'),
  optionsOf({ host: fc.domain(), port: fc.integer({ min: 1, max: 65_535 }), password: fc.constant(SECRET), db: whole }),
)
const addresses = fc.array(address, { minLength: 1, maxLength: 3 })
const redis = optionsOf({
  username: text,
  password: fc.constant(SECRET),
  database: whole,
  socket: optionsOf({ connectTimeout: whole, tls: fc.boolean(), host: fc.domain() }),
})
const common = { prefix: text, ttlMs: whole, waitMs: whole, minReplicas: whole, handOverLimit: whole, handOverMs: whole, name: text }

const locksmithOptions = fc.oneof(
  anything,
  optionsOf({ ...common, url: fc.constantFrom('redis://me:open%20sesame@h:1/2', 'rediss://h'), redis, batchLimit: whole }),
  optionsOf({ ...common, nodes: addresses, redis, failover: fc.constantFrom('none', 'promote'), failoverAfterMs: whole }),
  optionsOf({ ...common, sentinels: addresses, sentinelName: text, redis }),
  optionsOf({ ...common, protocol: fc.constantFrom('queue', 'setnx'), pollMs: whole, redis }),
  optionsOf({ ...common, client: anything }),
  optionsOf({ ttlMs: whole, store: fc.constant(new memory.MemoryStore()) }),
)
const v2Options = fc.oneof(
  anything,
  address,
  addresses,
  optionsOf({ 0: address, 1: address, timeout: whole, retries: whole, retryTimeout: whole, prefix: text }),
  optionsOf({ host: fc.domain(), port: whole, auth_pass: fc.constant(SECRET), db: whole }),
  optionsOf({ nodes: addresses, redisClient: anything }),
)

const instrumentOptions = fc.oneof(
  anything,
  optionsOf({
    nameOf: fc.constant(() => 'a'),
    meterProvider: fc.constant(metrics.getMeterProvider()),
    tracerProvider: fc.constant(trace.getTracerProvider()),
  }),
)

afterEach(expectNoPollution)

/** A stub that passes validation as a client. Its methods are never called. */
const clientStub = { command: () => {}, keepProcessAlive: () => {} }

/** A stub that passes validation as a locksmith. Its methods are never called. */
const locksmithStub = { query: () => {}, forceRelease: () => {} }

/** How to call an export, and with which arguments. Undefined for exports that are not fuzzed, such as constants and error classes. */
type Entry = { readonly args: readonly fc.Arbitrary<unknown>[]; readonly call: (...args: never[]) => unknown } | undefined

const EXPORTS: Record<string, Record<string, Entry>> = {
  halocksmith: {
    default: { args: [v2Options], call: (options) => main.default(options).close() },
    HALocksmith: { args: [v2Options], call: (options) => new main.HALocksmith(options).close() },
    createLocksmith: { args: [locksmithOptions], call: (options) => createLocksmith(options).close() },
    isLockError: { args: [anything, anything], call: (value, code) => main.isLockError(value, code) },
    LockError: undefined,
    LockClosedError: undefined,
    LockConflictError: undefined,
    LockDeadlockError: undefined,
    LockLostError: undefined,
    LockOnceFailedError: undefined,
    LockOptionError: { args: [text, anything], call: (option, value) => new main.LockOptionError(option, value, 'is wrong') },
    LockTimeoutError: undefined,
    LockUnavailableError: undefined,
    onLockEvent: {
      args: [fc.constantFrom('halocksmith:held', 'halocksmith:other', 5), fc.constantFrom(() => {}, undefined)],
      call: (event, listener) => main.onLockEvent(event, listener)(),
    },
  },
  'halocksmith/clients': {
    toRedisClient: { args: [anything], call: (client) => void clients.toRedisClient(client) },
    ClientError: undefined,
    replyError: { args: [text], call: (message) => clients.replyError(message) },
    slotOf: { args: [text], call: (key) => clients.slotOf(key) },
  },
  'halocksmith/dashboard': {
    createDashboard: {
      args: [
        fc.oneof(anything, fc.constant(locksmithStub)),
        fc.oneof(
          anything,
          optionsOf({ allowRelease: fc.boolean(), token: fc.constantFrom(SECRET, 'x'.repeat(16)), hosts: fc.array(fc.domain()) }),
        ),
      ],
      call: (locksmith, options) => void dashboards.createDashboard(locksmith, options),
    },
  },
  'halocksmith/fence': {
    fence: {
      args: [fc.oneof(anything, whole, optionsOf({ fencingToken: whole })), fc.oneof(anything, fc.constant(clientStub))],
      call: (lock, client) => void fencing.fence(lock, client),
    },
    // No arbitrary value is a transaction. The tests of `guard` cover the likely mistakes.
    guard: undefined,
  },
  'halocksmith/nestjs': {
    getLocksmithToken: { args: [fc.oneof(anything, text)], call: (locksmith) => nestjs.getLocksmithToken(locksmith) },
    Locked: { args: [fc.oneof(anything, text)], call: (names) => nestjs.Locked(names) },
    HalocksmithModule: undefined,
    InjectLocksmith: undefined,
    currentLock: undefined,
  },
  'halocksmith/opentelemetry': {
    instrumentLocks: { args: [instrumentOptions], call: (options) => opentelemetry.instrumentLocks(options)() },
    HalocksmithInstrumentation: {
      args: [instrumentOptions],
      call: (options) => {
        const instrumentation = new opentelemetry.HalocksmithInstrumentation(options)
        instrumentation.enable()
        instrumentation.disable()
      },
    },
  },
  'halocksmith/memory': {
    MemoryStore: {
      args: [fc.oneof(anything, optionsOf({ claimWindowMs: whole, checkEveryMs: whole, waiterLifeMs: whole }))],
      call: (options) => new memory.MemoryStore(options),
    },
    OptionFailure: undefined,
    StoreFailure: undefined,
    SPARE_TOKENS: undefined,
  },
  'halocksmith/store': { OptionFailure: undefined, StoreFailure: undefined, SPARE_TOKENS: undefined },
  'halocksmith/testing': {
    TestStore: { args: [anything], call: (options) => new testing.TestStore(options) },
    FakeClock: undefined,
    // Test suites for authors of stores and client adapters.
    clientConformance: undefined,
    storeConformance: undefined,
  },
}
const SOURCES: Record<string, object> = {
  halocksmith: main,
  'halocksmith/clients': clients,
  'halocksmith/dashboard': dashboards,
  'halocksmith/fence': fencing,
  'halocksmith/memory': memory,
  'halocksmith/nestjs': nestjs,
  'halocksmith/opentelemetry': opentelemetry,
  'halocksmith/store': store,
  'halocksmith/testing': testing,
}

test('the table lists every entry point of the package', () => {
  const { exports } = createRequire(import.meta.url)('halocksmith/package.json')
  const paths = Object.keys(exports).filter((path) => path !== './package.json')
  expect(paths.map((path) => path.replace('.', 'halocksmith')).sort()).toEqual(Object.keys(EXPORTS).sort())
})

describe.each(Object.keys(EXPORTS))('%s', (path) => {
  const entries = EXPORTS[path] as Record<string, Entry>

  test('has exactly the listed exports, in the source and in the build', () => {
    expect(Object.keys(SOURCES[path] as object).sort()).toEqual(Object.keys(entries).sort())
    const built = Object.keys(createRequire(import.meta.url)(path))
    expect(new Set(['default', ...built])).toEqual(new Set(['default', ...Object.keys(entries)]))
  })

  for (const [entry, spec] of Object.entries(entries)) {
    if (spec === undefined) continue
    test(`${entry} handles arbitrary arguments`, async () => {
      let successCount = 0
      const property = fc.asyncProperty(fc.tuple(...spec.args), async (values) => {
        if (await isWorking(() => spec.call(...(values.map(made) as never[])))) successCount += 1
      })
      await fc.assert(property, runs(100))
      if (entry !== 'toRedisClient') expect(successCount).toBeGreaterThan(0)
    })
  }
})

const acquireMembers = {
  ttlMs: whole,
  waitMs: fc.constantFrom(0, 10),
  signal: fc.constant(new AbortController().signal),
  priority: fc.integer({ min: -10, max: 10 }),
  autoExtend: fc.boolean(),
  maxHoldMs: whole,
  minReplicas: fc.constant(0),
  metadata: fc.dictionary(text, text),
}
/** Excludes a positive `minHoldMs`, which keeps the name locked after the release. The test expects every lock to be free then. */
const noMinHold = {
  minHoldMs: fc.oneof(
    fc.constant(0),
    anything.filter((value) => !(typeof value === 'number' && value > 0)),
  ),
}
const orAnything = (valid: fc.Arbitrary<unknown>) => fc.oneof({ weight: 3, arbitrary: valid }, { weight: 1, arbitrary: anything })
const name = orAnything(text)
const names = orAnything(fc.oneof(text, fc.array(text, { minLength: 1, maxLength: 3 })))
const options = orAnything(fc.option(optionsOf(acquireMembers, noMinHold), { nil: undefined }))
const onceOptions = orAnything(optionsOf({ ...acquireMembers, keepMs: whole, everyMs: whole }, noMinHold))
const permits = orAnything(optionsOf({ ...acquireMembers, permits: fc.integer({ min: 0, max: 5 }) }, noMinHold))
const done = () => 'done'
const section = orAnything(fc.constant(done))
/** Replaces generated functions with null: errors thrown by user callbacks are out of scope. */
const dropForeignFunction = (value: never, allowed?: unknown): never =>
  typeof value === 'function' && value !== allowed ? (null as never) : value
const serialized = orAnything(
  fc
    .record({
      name: text,
      id: fc.constantFrom(`${'x'.repeat(22)}.1`, 'x.1', ''),
      ttlMs: whole,
      autoExtend: fc.constantFrom(true, 1),
      fencingToken: fc.oneof(whole, fc.double()),
    })
    .map((lock) => JSON.stringify({ version: 1, locks: [lock] })),
)

interface MethodSpec {
  readonly args: readonly fc.Arbitrary<unknown>[]
  readonly call: (locksmith: main.Locksmith, ...args: never[]) => unknown
  /** An error code that is acceptable in addition to LOCK_OPTION. */
  readonly allowedCode?: main.LockErrorCode
}

const METHODS: Record<Exclude<keyof main.Locksmith, symbol>, MethodSpec> = {
  acquire: { args: [names, options], call: (locksmith, ...args: [never]) => locksmith.acquire(...args) },
  tryAcquire: { args: [names, options], call: (locksmith, ...args: [never]) => locksmith.tryAcquire(...args) },
  using: {
    args: [names, options, section],
    call: (locksmith, lockNames, first, fn) => locksmith.using(lockNames, dropForeignFunction(first), dropForeignFunction(fn, done)),
  },
  mutex: { args: [name, options, options], call: (locksmith, lockName, first, second) => locksmith.mutex(lockName, first).acquire(second) },
  semaphore: {
    args: [name, orAnything(fc.integer({ min: 0, max: 5 })), permits],
    call: (locksmith, lockName, limit, acquireOptions) => locksmith.semaphore(lockName, limit).tryAcquire(acquireOptions),
  },
  readWriteLock: {
    args: [name, options, section],
    call: (locksmith, lockName, first, fn) =>
      locksmith.readWriteLock(lockName).read.using(dropForeignFunction(first), dropForeignFunction(fn, done)),
  },
  query: { args: [orAnything(optionsOf({ name: text, prefix: text }))], call: (locksmith, filter) => locksmith.query(filter) },
  forceRelease: { args: [name], call: (locksmith, lockName) => locksmith.forceRelease(lockName) },
  tryUsing: {
    args: [names, options, section],
    call: (locksmith, lockNames, first, fn) => locksmith.tryUsing(lockNames, dropForeignFunction(first), dropForeignFunction(fn, done)),
  },
  once: {
    args: [name, onceOptions, section],
    call: (locksmith, lockName, first, fn) => locksmith.once(lockName, dropForeignFunction(first), dropForeignFunction(fn, done)),
  },
  tryOnce: {
    args: [name, onceOptions, section],
    call: (locksmith, lockName, first, fn) => locksmith.tryOnce(lockName, dropForeignFunction(first), dropForeignFunction(fn, done)),
  },
  lead: {
    args: [name, options, section],
    call: (locksmith, lockName, first, fn) => locksmith.lead(lockName, dropForeignFunction(first), dropForeignFunction(fn, done)),
  },
  forget: { args: [name], call: (locksmith, lockName) => locksmith.forget(lockName) },
  locks: { args: [], call: (locksmith) => locksmith.locks.query() },
  restore: { args: [serialized], call: (locksmith, lock) => locksmith.restore(lock), allowedCode: 'LOCK_LOST' },
  close: { args: [anything], call: (locksmith, ...args: []) => locksmith.close(...args) },
}

/** Creates a store that counts its requests. */
function createCountingStore(): memory.MemoryStore & { requestCount: number } {
  const store = Object.assign(new memory.MemoryStore(), { requestCount: 0 })
  for (const method of ['acquire', 'renew', 'release', 'query', 'forceRelease', 'forget'] as const) {
    const original = store[method].bind(store) as (...args: unknown[]) => never
    store[method] = (...args: unknown[]) => {
      store.requestCount += 1
      return original(...args)
    }
  }
  return store
}

describe('a locksmith', () => {
  test('has no methods other than those in the table', () => {
    const methods = Object.getOwnPropertyNames(Object.getPrototypeOf(createLocksmith({ store: new memory.MemoryStore() })))
    const internalMethods = ['constructor', 'closeOnce', 'answer']
    expect(methods.filter((method) => !internalMethods.includes(method)).sort()).toEqual(Object.keys(METHODS).sort())
  })

  test.each(Object.entries(METHODS))('%s handles arbitrary arguments', async (_, { args, call, allowedCode }) => {
    const counts = { succeeded: 0, rejected: 0 }
    const property = fc.asyncProperty(fc.tuple(...args), async (values) => {
      const store = createCountingStore()
      const locksmith = createLocksmith(inMode({ store }))
      const succeeded = await isWorking(() => call(locksmith, ...(values.map(made) as never[])), allowedCode)
      counts[succeeded ? 'succeeded' : 'rejected'] += 1
      if (!succeeded) expect(store.requestCount).toBe(0)
      await locksmith.close()
      expect(await store.query({})).toEqual({ held: [], pending: [] })
    })
    await fc.assert(property, runs(100))
    expect(counts.succeeded).toBeGreaterThan(0)
    if (call.length > 1) expect(counts.rejected).toBeGreaterThan(0)
  })
})

test('extend() accepts any valid duration, rejects other values without a request, and keeps the lock held', async () => {
  const store = createCountingStore()
  const locksmith = createLocksmith(inMode({ store }))
  const lock: main.HeldLock = await locksmith.acquire('a')
  const property = fc.asyncProperty(orAnything(whole), async (ttlMs) => {
    const { requestCount } = store
    if (!(await isWorking(() => lock.extend(made(ttlMs) as number)))) expect(store.requestCount).toBe(requestCount)
    lock.assertHeld()
  })
  await fc.assert(property, runs(100))
  await locksmith.close()
})
