import { createRequire } from 'node:module'
import { metrics, trace } from '@opentelemetry/api'
import fc from 'fast-check'
import { afterEach, describe, expect, test } from 'vitest'
import * as dashboards from '../../src/dashboard/index.js'
import * as mongodbEntry from '../../src/entry-points/mongodb.js'
import * as mysqlEntry from '../../src/entry-points/mysql.js'
import * as postgresEntry from '../../src/entry-points/postgres.js'
import * as redisEntry from '../../src/entry-points/redis.js'
import * as sqliteEntry from '../../src/entry-points/sqlite.js'
import * as fencing from '../../src/fence/index.js'
import * as main from '../../src/index.js'
import * as lockfile from '../../src/lockfile/index.js'
import * as memory from '../../src/memory.js'
import * as nestjs from '../../src/nestjs/index.js'
import * as opentelemetry from '../../src/opentelemetry/index.js'
import * as rateLimit from '../../src/rate-limit/index.js'
import * as store from '../../src/store/index.js'
import * as clients from '../../src/store/redis/clients/index.js'
import * as testing from '../../src/testing/index.js'
import { withModeOptions } from '../support/mode.mjs'
import {
  anyNaturalNumber,
  anyOptions,
  anyString,
  anyValue,
  expectNoPollution,
  fuzzParams,
  isAccepted,
  materialize,
  SECRET,
} from '../support/util/fuzz.js'

/**
 * Calls every export of the package with arbitrary arguments. Each call must succeed, or fail with LOCK_OPTION before any request is sent.
 * An export or method that is missing from these tables fails the completeness test of its table.
 */

const { createLocksmith } = main

const address = fc.oneof(
  fc.constantFrom<unknown>('h', 'h:1', '::1', '[::1]:1', 1, '1', 'redis://me:open%20sesame@h:1', 'rediss://h'),
  anyOptions({ host: fc.domain(), port: fc.integer({ min: 1, max: 65_535 }), password: fc.constant(SECRET), db: anyNaturalNumber }),
)
const addresses = fc.array(address, { minLength: 1, maxLength: 3 })
const redis = anyOptions({
  username: anyString,
  password: fc.constant(SECRET),
  database: anyNaturalNumber,
  socket: anyOptions({ connectTimeout: anyNaturalNumber, tls: fc.boolean(), host: fc.domain() }),
})
const common = {
  prefix: anyString,
  ttlMs: anyNaturalNumber,
  waitMs: anyNaturalNumber,
  minReplicas: anyNaturalNumber,
  handOverLimit: anyNaturalNumber,
  handOverMs: anyNaturalNumber,
  name: anyString,
}

const locksmithOptions = fc.oneof(
  anyValue,
  anyOptions({ ...common, url: fc.constantFrom('redis://me:open%20sesame@h:1/2', 'rediss://h'), redis, batchLimit: anyNaturalNumber }),
  anyOptions({ ...common, nodes: addresses, redis, failover: fc.constantFrom('none', 'promote'), failoverAfterMs: anyNaturalNumber }),
  anyOptions({ ...common, sentinels: addresses, sentinelName: anyString, redis }),
  anyOptions({ ...common, protocol: fc.constantFrom('queue', 'setnx'), pollMs: anyNaturalNumber, redis }),
  anyOptions({ ...common, client: anyValue }),
  anyOptions({ ttlMs: anyNaturalNumber, store: fc.constant(new memory.MemoryStore()) }),
)
const v2Options = fc.oneof(
  anyValue,
  address,
  addresses,
  anyOptions({
    0: address,
    1: address,
    timeout: anyNaturalNumber,
    retries: anyNaturalNumber,
    retryTimeout: anyNaturalNumber,
    prefix: anyString,
  }),
  anyOptions({ host: fc.domain(), port: anyNaturalNumber, auth_pass: fc.constant(SECRET), db: anyNaturalNumber }),
  anyOptions({ nodes: addresses, redisClient: anyValue }),
)

const instrumentOptions = fc.oneof(
  anyValue,
  anyOptions({
    nameOf: fc.constant(() => 'a'),
    meterProvider: fc.constant(metrics.getMeterProvider()),
    tracerProvider: fc.constant(trace.getTracerProvider()),
  }),
)

afterEach(expectNoPollution)

/** A stub that passes validation as a client. Its methods are never called. */
const clientStub = { command: () => {}, keepProcessAlive: () => {} }

/** A stub that passes validation as a locksmith. Its methods are never called. */
const backendStub = Object.fromEntries(['read', 'write', 'reserve', 'scan', 'close'].map((name) => [name, async () => {}]))
const locksmithStub = { query: () => {}, forceRelease: () => {} }
const memoryLocksmith = createLocksmith({ store: new memory.MemoryStore() })

/** How to call an export, and with which arguments. Undefined for exports that are not fuzzed, such as constants and error classes. */
type Entry = { readonly args: readonly fc.Arbitrary<unknown>[]; readonly call: (...args: never[]) => unknown } | undefined

const EXPORTS: Record<string, Record<string, Entry>> = {
  halocksmith: {
    default: { args: [v2Options], call: (options) => main.default(options).close() },
    HALocksmith: { args: [v2Options], call: (options) => new main.HALocksmith(options).close() },
    createLocksmith: { args: [locksmithOptions], call: (options) => createLocksmith(options).close() },
    isLockError: { args: [anyValue, anyValue], call: (value, code) => main.isLockError(value, code) },
    lockNameForPath: { args: [fc.oneof(anyValue, anyString)], call: (path) => main.lockNameForPath(path) },
    LockError: undefined,
    LockClosedError: undefined,
    LockConflictError: undefined,
    LockDeadlockError: undefined,
    LockLostError: undefined,
    LockOnceFailedError: undefined,
    LockOptionError: { args: [anyString, anyValue], call: (option, value) => new main.LockOptionError(option, value, 'is wrong') },
    LockTimeoutError: undefined,
    LockUnavailableError: undefined,
    onLockEvent: {
      args: [fc.constantFrom('halocksmith:held', 'halocksmith:other', 5), fc.constantFrom(() => {}, undefined)],
      call: (event, listener) => main.onLockEvent(event, listener)(),
    },
  },
  'halocksmith/clients': {
    toRedisClient: { args: [anyValue], call: (client) => void clients.toRedisClient(client) },
    ClientError: undefined,
    replyError: { args: [anyString], call: (message) => clients.replyError(message) },
    slotOf: { args: [anyString], call: (key) => clients.slotOf(key) },
  },
  'halocksmith/dashboard': {
    createDashboard: {
      args: [
        fc.oneof(anyValue, fc.constant(locksmithStub)),
        fc.oneof(
          anyValue,
          anyOptions({ allowRelease: fc.boolean(), token: fc.constantFrom(SECRET, 'x'.repeat(16)), hosts: fc.array(fc.domain()) }),
        ),
      ],
      call: (locksmith, options) => void dashboards.createDashboard(locksmith, options),
    },
  },
  'halocksmith/fence': {
    fence: {
      args: [
        fc.oneof(anyValue, anyNaturalNumber, anyOptions({ fencingToken: anyNaturalNumber })),
        fc.oneof(anyValue, fc.constant(clientStub)),
      ],
      call: (lock, client) => void fencing.fence(lock, client),
    },
    // No arbitrary value is a transaction. The tests of `guard` cover the likely mistakes.
    guard: undefined,
  },
  // These throw proper-lockfile's errors, and create files. test/lockfile covers invalid arguments.
  'halocksmith/lockfile': Object.fromEntries(
    ['default', ...['lock', 'unlock', 'check', 'getHolder'].flatMap((name) => [name, `${name}Sync`])].map((name) => [name, undefined]),
  ),
  'halocksmith/nestjs': {
    getLocksmithToken: { args: [fc.oneof(anyValue, anyString)], call: (locksmith) => nestjs.getLocksmithToken(locksmith) },
    Locked: { args: [fc.oneof(anyValue, anyString)], call: (names) => nestjs.Locked(names) },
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
      args: [
        fc.oneof(anyValue, anyOptions({ claimWindowMs: anyNaturalNumber, checkEveryMs: anyNaturalNumber, waiterLifeMs: anyNaturalNumber })),
      ],
      call: (options) => new memory.MemoryStore(options),
    },
    createRecordStore: undefined,
    OptionFailure: undefined,
    StoreFailure: undefined,
    SPARE_TOKENS: undefined,
  },
  'halocksmith/rate-limit': {
    createRateLimiter: {
      args: [
        fc.oneof(anyValue, fc.constant(memoryLocksmith), fc.constant(memoryLocksmith)),
        fc.oneof(anyString, fc.constant('api')),
        fc.oneof(
          anyValue,
          anyOptions({
            windowMs: anyNaturalNumber,
            maxCalls: anyNaturalNumber,
            maxWeight: anyNaturalNumber,
            concurrency: anyNaturalNumber,
          }),
          fc.constant({ maxCalls: 5, windowMs: 1_000 }),
        ),
      ],
      call: (locksmith, name, options) => void rateLimit.createRateLimiter(locksmith, name, options),
    },
  },
  'halocksmith/store': {
    createRecordStore: {
      args: [fc.oneof(anyValue, fc.constant(backendStub))],
      call: (backend) => store.createRecordStore(backend).close(),
    },
    OptionFailure: undefined,
    StoreFailure: undefined,
    SPARE_TOKENS: undefined,
  },
  'halocksmith/testing': {
    TestStore: { args: [anyValue], call: (options) => new testing.TestStore(options) },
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
  'halocksmith/lockfile': lockfile,
  'halocksmith/memory': memory,
  'halocksmith/nestjs': nestjs,
  'halocksmith/opentelemetry': opentelemetry,
  'halocksmith/rate-limit': rateLimit,
  'halocksmith/store': store,
  'halocksmith/testing': testing,
}

for (const [name, entry] of Object.entries({
  mongodb: mongodbEntry,
  mysql: mysqlEntry,
  postgres: postgresEntry,
  redis: redisEntry,
  sqlite: sqliteEntry,
})) {
  const options = fc.oneof(locksmithOptions, anyOptions({ ...common, url: anyValue }))
  SOURCES[`halocksmith/${name}`] = entry
  EXPORTS[`halocksmith/${name}`] = {
    // The other exports are those of the main entry point.
    ...Object.fromEntries(
      Object.keys(entry)
        .filter((key) => key in main)
        .map((key) => [key, undefined]),
    ),
    createLocksmith: { args: [options], call: (value) => entry.createLocksmith(value).close() },
  }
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
        if (await isAccepted(() => spec.call(...(values.map(materialize) as never[])))) successCount += 1
      })
      await fc.assert(property, fuzzParams(100))
      if (entry !== 'toRedisClient') expect(successCount).toBeGreaterThan(0)
    })
  }
})

const acquireMembers = {
  ttlMs: anyNaturalNumber,
  waitMs: fc.constantFrom(0, 10),
  signal: fc.constant(new AbortController().signal),
  priority: fc.integer({ min: -10, max: 10 }),
  autoExtend: fc.boolean(),
  maxHoldMs: anyNaturalNumber,
  minReplicas: fc.constant(0),
  metadata: fc.dictionary(anyString, anyString),
}
/** Excludes a positive `minHoldMs`, which keeps the name locked after the release. The test expects every lock to be free then. */
const noMinHold = {
  minHoldMs: fc.oneof(
    fc.constant(0),
    anyValue.filter((value) => !(typeof value === 'number' && value > 0)),
  ),
}
const orAnything = (valid: fc.Arbitrary<unknown>) => fc.oneof({ weight: 3, arbitrary: valid }, { weight: 1, arbitrary: anyValue })
const name = orAnything(anyString)
const names = orAnything(fc.oneof(anyString, fc.array(anyString, { minLength: 1, maxLength: 3 })))
const options = orAnything(fc.option(anyOptions(acquireMembers, noMinHold), { nil: undefined }))
const onceOptions = orAnything(anyOptions({ ...acquireMembers, keepMs: anyNaturalNumber, everyMs: anyNaturalNumber }, noMinHold))
const permits = orAnything(anyOptions({ ...acquireMembers, permits: fc.integer({ min: 0, max: 5 }) }, noMinHold))
const done = () => 'done'
const section = orAnything(fc.constant(done))
/** Replaces generated functions with null: errors thrown by user callbacks are out of scope. */
const dropForeignFunction = (value: never, allowed?: unknown): never =>
  typeof value === 'function' && value !== allowed ? (null as never) : value
const serialized = orAnything(
  fc
    .record({
      name: anyString,
      id: fc.constantFrom(`${'x'.repeat(22)}.1`, 'x.1', ''),
      ttlMs: anyNaturalNumber,
      autoExtend: fc.constantFrom(true, 1),
      fencingToken: fc.oneof(anyNaturalNumber, fc.double()),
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
  query: { args: [orAnything(anyOptions({ name: anyString, prefix: anyString }))], call: (locksmith, filter) => locksmith.query(filter) },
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
  close: { args: [anyValue], call: (locksmith, ...args: []) => locksmith.close(...args) },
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
    const internalMethods = ['constructor', 'closeOnce', 'callStore', 'list', 'toJSON']
    expect(methods.filter((method) => !internalMethods.includes(method)).sort()).toEqual(Object.keys(METHODS).sort())
  })

  test.each(Object.entries(METHODS))('%s handles arbitrary arguments', async (_, { args, call, allowedCode }) => {
    const counts = { succeeded: 0, rejected: 0 }
    const property = fc.asyncProperty(fc.tuple(...args), async (values) => {
      const store = createCountingStore()
      const locksmith = createLocksmith(withModeOptions({ store }))
      const succeeded = await isAccepted(() => call(locksmith, ...(values.map(materialize) as never[])), allowedCode)
      counts[succeeded ? 'succeeded' : 'rejected'] += 1
      if (!succeeded) expect(store.requestCount).toBe(0)
      await locksmith.close()
      expect(await store.query({})).toEqual({ held: [], pending: [] })
    })
    await fc.assert(property, fuzzParams(100))
    expect(counts.succeeded).toBeGreaterThan(0)
    if (call.length > 1) expect(counts.rejected).toBeGreaterThan(0)
  })
})

test('extend() accepts any valid duration, rejects other values without a request, and keeps the lock held', async () => {
  const store = createCountingStore()
  const locksmith = createLocksmith(withModeOptions({ store }))
  const lock: main.HeldLock = await locksmith.acquire('a')
  const property = fc.asyncProperty(orAnything(anyNaturalNumber), async (ttlMs) => {
    const { requestCount } = store
    if (!(await isAccepted(() => lock.extend(materialize(ttlMs) as number)))) expect(store.requestCount).toBe(requestCount)
    lock.assertHeld()
  })
  await fc.assert(property, fuzzParams(100))
  await locksmith.close()
})
