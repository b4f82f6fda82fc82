import { describe, expect, test } from 'vitest'
import { MAX_DURATION_MS } from '../../../src/checks.js'
import { ACQUIRE_DEFAULTS, checkLimit, checkPermits, resolveAcquireOptions } from '../../../src/options/acquire.js'
import { resolveLocksmithOptions } from '../../../src/options/locksmith.js'
import { checkNames } from '../../../src/options/names.js'
import { ALL_STORES } from '../../../src/store/all-stores.js'
import { expectOptionError } from '../../support/option-error.js'

const DEFAULTS = resolveLocksmithOptions(ALL_STORES, { url: 'localhost' }).defaults
const resolve = (options: object) => resolveAcquireOptions(options, DEFAULTS)
const YEAR = String(MAX_DURATION_MS)
const INVALID_NUMBERS = [Number.NaN, '100', 2 ** 53, Number.NEGATIVE_INFINITY, null, true, [], 10n, Symbol('s')]

describe('numeric acquire options', () => {
  test.each(['ttlMs', 'waitMs', 'maxHoldMs', 'minHoldMs'].flatMap((option) => INVALID_NUMBERS.map((value) => [option, value] as const)))(
    'rejects %s: %s, and reports the option, the value and the bounds',
    (option, value) => {
      const error = expectOptionError(() => resolve({ [option]: value }))
      expect(error.option).toBe(option)
      expect(error.message.startsWith(`${option} must be a number of milliseconds from `)).toBe(true)
      expect(error.message).toContain(` to ${YEAR}`)
      const formatted = typeof value === 'string' ? JSON.stringify(value) : Array.isArray(value) ? 'an array of 0' : String(value)
      expect(error.message).toContain(`got ${formatted}`)
    },
  )

  test('suggests Number() for a numeric string, such as an environment variable', () => {
    expect(expectOptionError(() => resolve({ ttlMs: '30000' })).message).toContain('not a string. Use Number("30000"); got "30000"')
    expect(expectOptionError(() => resolveLocksmithOptions(ALL_STORES, { waitMs: '5' as never })).message).toContain('Number("5")')
    const { message } = expectOptionError(() => resolve({ ttlMs: '30s' }))
    expect(message).toContain('ttlMs must be a number of milliseconds from 20 to')
    expect(message).not.toContain('Number(')
  })

  test.each([-1_000_001, 1_000_001, 0.5, Number.NaN, Number.POSITIVE_INFINITY, '1', null])('rejects priority: %j', (priority) => {
    const error = expectOptionError(() => resolve({ priority }))
    expect(error.message).toContain('priority must be an integer from -1000000 to 1000000')
  })

  test.each([
    ['ttlMs', Number.POSITIVE_INFINITY],
    ['minHoldMs', Number.POSITIVE_INFINITY],
    ['ttlMs', MAX_DURATION_MS + 1],
    ['waitMs', MAX_DURATION_MS + 1],
    ['maxHoldMs', MAX_DURATION_MS + 1],
    ['minHoldMs', MAX_DURATION_MS + 1],
    ['maxHoldMs', 19],
    ['maxHoldMs', 19.9],
    ['maxHoldMs', -1],
    ['ttlMs', 0],
    ['ttlMs', 1.5],
    ['ttlMs', -1],
  ])('rejects %s: %d as out of range', (option, value) => {
    expect(expectOptionError(() => resolve({ [option]: value })).message).toContain(`got ${value}`)
  })

  test('reports the minimum and the safety margin if ttlMs is too short', () => {
    const { message } = expectOptionError(() => resolve({ ttlMs: 19 }))
    expect(message).toContain('at least 20 ms')
    expect(message).toContain('10.2 ms are reserved as a safety margin')
    expect(message).toContain('got 19')
  })

  test.each([
    { ttlMs: 20 },
    { ttlMs: MAX_DURATION_MS },
    { ttlMs: 2 ** 31 },
    { waitMs: 0 },
    { waitMs: Number.POSITIVE_INFINITY },
    { waitMs: MAX_DURATION_MS },
    { priority: -1_000_000 },
    { priority: 1_000_000 },
    { maxHoldMs: 20 },
    { maxHoldMs: Number.POSITIVE_INFINITY },
    { minHoldMs: 0 },
    { minHoldMs: MAX_DURATION_MS },
  ])('accepts %j', (options) => {
    expect(resolve(options)).toMatchObject(options)
  })

  test.each([
    ['ttlMs', 1_000.2, 1_001],
    ['waitMs', 0.2, 1],
    ['waitMs', -3, 0],
    ['waitMs', -0.2, 0],
    ['minHoldMs', 100.2, 101],
    ['minHoldMs', -3, 0],
    ['maxHoldMs', 100.9, 100],
  ])('rounds %s: %d to %d', (option, value, rounded) => {
    expect(resolve({ [option]: value })).toHaveProperty(option, rounded)
  })

  test('accepts the same fraction as minHoldMs and maxHoldMs', () => {
    expect(resolve({ minHoldMs: 500.5, maxHoldMs: 500.5 })).toMatchObject({ minHoldMs: 501, maxHoldMs: 500 })
  })

  test('rejects minHoldMs greater than maxHoldMs and reports both', () => {
    const { message } = expectOptionError(() => resolve({ minHoldMs: 501, maxHoldMs: 500 }))
    expect(message).toContain('minHoldMs must not exceed maxHoldMs (500)')
    expect(message).toContain('got 501')
    expect(resolve({ minHoldMs: 500, maxHoldMs: 500 })).toMatchObject({ minHoldMs: 500 })
  })

  test('also checks minHoldMs against a default maxHoldMs', () => {
    const base = resolve({ maxHoldMs: 500 })
    expect(() => resolveAcquireOptions({ minHoldMs: 501 }, base)).toThrow('maxHoldMs (500)')
  })
})

describe('other acquire options', () => {
  test.each([
    ['autoExtend', 1, 'must be true or false'],
    ['autoExtend', null, 'must be true or false'],
    ['throwIfLost', 'yes', 'must be true or false'],
    ['signal', {}, 'must be an AbortSignal'],
    ['signal', null, 'must be an AbortSignal'],
    ['signal', new AbortController(), 'must be an AbortSignal'],
    ['minReplicas', 101, 'must be an integer from 0 to 100'],
    ['minReplicas', -1, 'must be an integer'],
    ['minReplicas', null, 'must be an integer'],
    ['metadata', 'x', 'must be an object'],
    ['metadata', ['x'], 'must be an object'],
    ['metadata', null, 'must be an object'],
    ['metadata', { a: 1 }, 'metadata.a must be a string'],
  ])('rejects %s: %j', (option, value, reason) => {
    expect(expectOptionError(() => resolve({ [option]: value })).message).toContain(reason)
  })

  test('rejects an unknown option and lists the known ones', () => {
    const error = expectOptionError(() => resolve({ tllMs: 5 }))
    expect(error.option).toBe('tllMs')
    expect(error.message).toContain('tllMs is not an option of a lock request. Valid options: autoExtend, idempotent, maxHoldMs')
    expect(error.message).toContain('got 5')
  })

  test('rejects permits outside a semaphore instead of ignoring it silently', () => {
    expect(expectOptionError(() => resolve({ permits: 2 })).option).toBe('permits')
  })

  test.each([null, 5, 'x', [], true])('rejects %j as the options object', (options) => {
    expect(expectOptionError(() => resolveAcquireOptions(options as never, DEFAULTS)).option).toBe('options')
  })

  test('limits metadata to 4,096 bytes of JSON', () => {
    const empty = Buffer.byteLength(JSON.stringify({ a: '' }))
    expect(resolve({ metadata: { a: 'x'.repeat(4_096 - empty) } }).metadata?.a).toHaveLength(4_096 - empty)
    expect(expectOptionError(() => resolve({ metadata: { a: 'x'.repeat(4_097 - empty) } })).message).toContain(
      'at most 4096 bytes as JSON, but is 4097',
    )
    expect(expectOptionError(() => resolve({ metadata: { a: '\u{1F512}'.repeat(1_030) } })).message).toContain('at most 4096 bytes')
  })

  test('preserves every metadata key, including __proto__', () => {
    const input = JSON.parse('{"__proto__":"p","constructor":"c","":"e"}')
    const { metadata } = resolve({ metadata: input })
    expect(JSON.stringify(metadata)).toBe('{"__proto__":"p","constructor":"c","":"e"}')
  })

  test('copies and freezes metadata', () => {
    const metadata = { who: 'me' }
    const resolved = resolve({ metadata })
    metadata.who = 'you'
    expect(resolved.metadata).toEqual({ who: 'me' })
    expect(Object.isFrozen(resolved.metadata)).toBe(true)
  })
})

describe('resolveAcquireOptions()', () => {
  test('returns the defaults object itself if no options are given', () => {
    expect(resolveAcquireOptions(undefined, DEFAULTS)).toBe(DEFAULTS)
    expect(ACQUIRE_DEFAULTS).toEqual({
      ttlMs: 30_000,
      waitMs: Number.POSITIVE_INFINITY,
      signal: undefined,
      priority: 0,
      autoExtend: true,
      maxHoldMs: Number.POSITIVE_INFINITY,
      minHoldMs: 0,
      minReplicas: 0,
      reentrant: false,
      throwIfLost: undefined,
      idempotent: false,
      metadata: undefined,
    })
  })

  test('treats undefined values as absent', () => {
    const options = Object.fromEntries(Object.keys(ACQUIRE_DEFAULTS).map((key) => [key, undefined]))
    expect(resolve(options)).toEqual(DEFAULTS)
  })

  test('wraps an error from a getter or proxy as the cause of LOCK_OPTION', () => {
    const cause = new Error('not today')
    const error = expectOptionError(() =>
      resolve({
        get ttlMs() {
          throw cause
        },
      }),
    )
    expect(error).toMatchObject({
      option: 'options',
      message: 'options could not be read because a getter or proxy threw. See error.cause; got an object',
      cause,
    })
    const { proxy, revoke } = Proxy.revocable([], {})
    revoke()
    expect(expectOptionError(() => resolve(proxy)).cause).toBeInstanceOf(TypeError)
    expect(expectOptionError(() => checkNames(proxy)).option).toBe('names')
    expect(expectOptionError(() => resolveLocksmithOptions(ALL_STORES, proxy as object)).option).toBe('options')
  })

  test('accepts frozen options and does not mutate them', () => {
    const options = Object.freeze({ ttlMs: 5_000, metadata: Object.freeze({ a: 'b' }) })
    expect(resolve(options)).toEqual(resolve(options))
    expect(options).toEqual({ ttlMs: 5_000, metadata: { a: 'b' } })
  })

  test('returns a frozen object', () => {
    expect(Object.isFrozen(resolve({}))).toBe(true)
    expect(Object.isFrozen(ACQUIRE_DEFAULTS)).toBe(true)
  })
})

describe('semaphore options', () => {
  test.each([0, -1, 1.5, '2', Number.NaN, Number.POSITIVE_INFINITY, 2 ** 31, undefined])('rejects limit: %j', (limit) => {
    expect(expectOptionError(() => checkLimit(limit)).message).toContain('limit must be an integer from 1 to 2147483647')
  })

  test.each([0, -1, 1.5, '2', Number.NaN, Number.POSITIVE_INFINITY, 2 ** 31])('rejects permits: %j', (permits) => {
    expect(expectOptionError(() => checkPermits(permits, 5)).message).toContain('permits must be an integer from 1 to 2147483647')
  })

  test('rejects permits greater than the limit and reports both', () => {
    expect(checkPermits(5, 5)).toBe(5)
    const { message } = expectOptionError(() => checkPermits(6, 5))
    expect(message).toContain("the semaphore's limit (5)")
    expect(message).toContain('got 6')
  })
})
