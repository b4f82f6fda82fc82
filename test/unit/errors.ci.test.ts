import { setTimeout as delay } from 'node:timers/promises'
import { inspect } from 'node:util'
import { describe, expect, test, vi } from 'vitest'
import * as errors from '../../src/errors.js'
import {
  ERROR_CODES,
  isLockError,
  LockClosedError,
  LockConflictError,
  LockDeadlockError,
  LockError,
  LockLostError,
  LockOptionError,
  LockTimeoutError,
  LockUnavailableError,
} from '../../src/errors.js'

const CLASSES = { LockTimeoutError, LockUnavailableError, LockLostError, LockConflictError, LockClosedError, LockDeadlockError }
const CODES: Record<string, string> = {
  LockTimeoutError: 'LOCK_TIMEOUT',
  LockUnavailableError: 'LOCK_UNAVAILABLE',
  LockLostError: 'LOCK_LOST',
  LockConflictError: 'LOCK_CONFLICT',
  LockClosedError: 'LOCK_CLOSED',
  LockOnceFailedError: 'LOCK_ONCE_FAILED',
  LockDeadlockError: 'LOCK_DEADLOCK',
  LockOptionError: 'LOCK_OPTION',
}

describe.each(Object.entries(CLASSES))('%s', (name, Class) => {
  const cause = new Error('the cause')
  const error = new Class('what happened', { key: 'orders', cause })

  test('has its code, name, key and cause', () => {
    expect(error).toMatchObject({ code: CODES[name], name, key: 'orders', cause, message: 'what happened' })
  })

  test('is an Error and a LockError', () => {
    expect(error).toBeInstanceOf(Error)
    expect(error).toBeInstanceOf(LockError)
    expect(isLockError(error)).toBe(true)
    expect(isLockError(error, error.code)).toBe(true)
    expect(isLockError(error, error.code === 'LOCK_LOST' ? 'LOCK_TIMEOUT' : 'LOCK_LOST')).toBe(false)
  })

  test('has no cause or key by default', () => {
    const plain = new Class('x')
    expect('cause' in plain).toBe(false)
    expect(plain.key).toBeUndefined()
  })

  test('prints its name, message and cause', () => {
    expect(String(error)).toBe(`${name}: what happened`)
    expect(inspect(error)).toContain('the cause')
  })
})

describe('LockDeadlockError', () => {
  const locks = [{ name: 'a' }, { name: 'b' }]

  test('has the given cycle, which is empty by default', () => {
    expect([new LockDeadlockError('x', { cycle: locks }).cycle, new LockDeadlockError('x').cycle]).toEqual([locks, []])
  })
})

describe('LockOptionError', () => {
  test('includes the option, the reason and the value', () => {
    const error = new LockOptionError('ttlMs', -5, 'must be larger')
    expect(error).toMatchObject({ code: 'LOCK_OPTION', name: 'LockOptionError', option: 'ttlMs', message: 'ttlMs must be larger; got -5' })
    expect(isLockError(error, 'LOCK_OPTION')).toBe(true)
  })

  test.each([
    ['text', '"text"'],
    ['', '""'],
    ['a\n\0', '"a\\n\\u0000"'],
    ['x'.repeat(100), `"${'x'.repeat(80)}…"`],
    [undefined, 'undefined'],
    [null, 'null'],
    [Number.NaN, 'NaN'],
    [10n, '10n'],
    [Symbol('s'), 'Symbol(s)'],
    [() => 5, 'a function'],
    [[1, 2], 'an array of 2'],
    [{ password: 'secret' }, 'an object'],
    [Object.create(null), 'an object'],
    [new Date(0), 'an object'],
  ])('formats %s briefly and unambiguously', (value, expected) => {
    expect(new LockOptionError('x', value, 'is wrong').message).toBe(`x is wrong; got ${expected}`)
  })

  test('truncates a long string in linear time', () => {
    // A regular expression took a second for a long run of slashes, and minutes for ten times as many,
    // so untrusted lock names could block the process.
    const slashes = '/'.repeat(5_000_000)
    expect(new LockOptionError('x', slashes, 'is wrong').message).toBe(`x is wrong; got "${'/'.repeat(80)}…"`)
    expect(new LockOptionError('y'.repeat(1_000), 'x', 'is wrong').message).toBe(`${'y'.repeat(80)}… is wrong; got "x"`)
  })

  test.each([
    ['redis://me:secret@h', 'redis://***@h'],
    ['postgres://h/db?password=secret', 'postgres://h/db?***'],
    ['postgres://me:secret@h/db?sslpassword=secret', 'postgres://***@h/db?***'],
    ['postgres://h/db?user=me@home&password=secret', 'postgres://***'],
    ['x//a//secret@secret@h//b', 'x//***@h//b'],
    ['a@b//c', 'a@b//c'],
    ['//@', '//***@'],
    ['/@', '/@'],
  ])('redacts possible passwords in %s', (value, expected) => {
    expect(new LockOptionError('x', value, 'is wrong').message).toBe(`x is wrong; got "${expected}"`)
  })

  test('never invokes user code while formatting the value', () => {
    const call = vi.fn(() => 'x')
    const value = { toString: call, toJSON: call, [Symbol.toPrimitive]: call, [inspect.custom]: call }
    new LockOptionError('x', value, 'is wrong')
    new LockOptionError('x', [value], 'is wrong')
    new LockOptionError('x', new Proxy([], { get: call }), 'is wrong')
    const { proxy, revoke } = Proxy.revocable({}, {})
    revoke()
    expect(new LockOptionError('x', proxy, 'is wrong').message).toBe('x is wrong; got a proxy')
    expect(call).not.toHaveBeenCalled()
  })
})

test('truncates a long key in the message but not in error.key', () => {
  const key = `"${'k'.repeat(10_000)}`
  const error = new LockTimeoutError(`${key}, or ${JSON.stringify(key)}, was busy`, { key })
  expect(error.key).toBe(key)
  expect(error.message).toBe(`"${'k'.repeat(79)}…, or "\\"${'k'.repeat(79)}…", was busy`)
  const name = 'k'.repeat(512)
  expect(new LockTimeoutError(name, { key: name }).message).toBe(name)
})

describe('the error codes', () => {
  test('map one-to-one to the error classes', () => {
    const classes = Object.keys(errors).filter((name) => /^Lock\w+Error$/.test(name))
    expect(classes.map((name) => CODES[name]).sort()).toEqual([...ERROR_CODES].sort())
  })
})

describe('isLockError', () => {
  test.each([undefined, null, 5, 'LOCK_LOST', {}, new Error('LOCK_LOST'), Object.assign(new Error('x'), { code: 'LOCK_LOST' }), () => 5])(
    'returns false for %s',
    (value) => {
      expect(isLockError(value)).toBe(false)
    },
  )

  test('matches LOCK_LOST as the cause of an AbortError, and no other cause or wrapper', async () => {
    const abortWith = (reason: Error) => delay(0, undefined, { signal: AbortSignal.abort(reason) }).catch((error: unknown) => error)
    const aborted = await abortWith(new LockLostError('x'))
    expect(isLockError(aborted, 'LOCK_LOST')).toBe(true)
    // Without a code, the value is narrowed to LockError, which an AbortError is not.
    expect(isLockError(aborted)).toBe(false)
    const timedOut = await abortWith(new LockTimeoutError('x'))
    expect([isLockError(timedOut, 'LOCK_LOST'), isLockError(timedOut, 'LOCK_TIMEOUT')]).toEqual([false, false])
    expect(isLockError(new Error('x', { cause: new LockLostError('x') }), 'LOCK_LOST')).toBe(false)
    expect(isLockError(null, 'LOCK_LOST')).toBe(false)
  })

  test('recognizes errors from another copy of the package, unlike instanceof', async () => {
    vi.resetModules()
    const copy = (await import('../../src/errors.js')) as typeof errors
    const foreign = new copy.LockTimeoutError('x', { key: 'k' })
    expect(copy.LockTimeoutError).not.toBe(LockTimeoutError)
    expect(foreign).not.toBeInstanceOf(LockError)
    expect(isLockError(foreign)).toBe(true)
    expect(isLockError(foreign, 'LOCK_TIMEOUT')).toBe(true)
    expect(isLockError(foreign, 'LOCK_LOST')).toBe(false)
    expect(copy.isLockError(new LockLostError('x'), 'LOCK_LOST')).toBe(true)
  })
})
