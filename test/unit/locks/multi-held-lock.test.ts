import fc from 'fast-check'
import { beforeEach, describe, expect, test } from 'vitest'
import { LockLostError, LockUnavailableError } from '../../../src/errors.js'
import type { LeaseState } from '../../../src/lease/lease.js'
import type { ManagedLock, ReleaseOutcome } from '../../../src/locks/held-lock.js'
import { acquisitionOrder, MultiHeldLock } from '../../../src/locks/multi-held-lock.js'
import { parseSerializedLocks } from '../../../src/locks/serialization.js'
import { processWarnings } from '../../../src/warnings.js'

class FakeLock implements ManagedLock {
  readonly warnings = processWarnings
  readonly throwIfLost = false
  isRevoked = false
  isReleaseUnconfirmed = false
  readonly isGuarded = false
  isLossKnown = false
  hasSeenLoss = false
  readonly controller = new AbortController()
  readonly names: readonly string[]
  state: LeaseState = 'held'
  remainingMs = 100
  outcome: ReleaseOutcome | Error = { released: true }
  extended: (number | undefined)[] = []

  constructor(
    readonly name: string,
    readonly fencingToken: number,
    private readonly log: string[],
  ) {
    this.names = [name]
  }

  get signal(): AbortSignal {
    return this.controller.signal
  }

  get unwatchedSignal(): AbortSignal {
    return this.controller.signal
  }

  assertHeld(): void {
    if (this.state !== 'held' && this.state !== 'unknown') throw new LockLostError(`${this.name} is gone`, { key: this.name })
  }

  async extend(ttlMs?: number): Promise<void> {
    this.assertHeld()
    this.extended.push(ttlMs)
  }

  async downgrade(): Promise<void> {
    this.assertHeld()
  }

  releaseUnlessDetached(): Promise<ReleaseOutcome> {
    return this.release()
  }

  async release(): Promise<ReleaseOutcome> {
    this.log.push(this.name)
    if (this.outcome instanceof Error) throw this.outcome
    return this.outcome
  }

  serialize(): string {
    const lock = { name: this.name, id: 'AAAAAAAAAAAAAAAAAAAAAA.1', ttlMs: 100, autoExtend: true, fencingToken: this.fencingToken }
    return JSON.stringify({ version: 1, locks: [lock] })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.release()
  }
}

let released: string[]
let a: FakeLock
let b: FakeLock
let lock: MultiHeldLock

beforeEach(() => {
  released = []
  a = new FakeLock('a', 5, released)
  b = new FakeLock('b', 9, released)
  lock = new MultiHeldLock([a, b])
})

describe('the acquisition order', () => {
  test('is independent of the input order and has no duplicates', () => {
    expect(acquisitionOrder(['b', 'a', 'b', ''])).toEqual(['', 'a', 'b'])
    fc.assert(
      fc.property(fc.uniqueArray(fc.string()), (names) => {
        expect(acquisitionOrder(names.toReversed())).toEqual(acquisitionOrder(names))
        expect(new Set(acquisitionOrder(names))).toEqual(new Set(names))
      }),
    )
  })

  test('sorts by code unit, regardless of the locale', () => {
    expect(acquisitionOrder(['ä', 'z', 'Z', 'a', '10', '9'])).toEqual(['10', '9', 'Z', 'a', 'z', 'ä'])
  })

  test('does not mutate the input', () => {
    const names = Object.freeze(['b', 'a'])
    expect(acquisitionOrder(names)).toEqual(['a', 'b'])
  })
})

test('has all names, the token that all parts have reached, and the smallest remaining time', () => {
  b.remainingMs = 50
  expect(lock).toMatchObject({ name: 'a, b', names: ['a', 'b'], fencingToken: 5, remainingMs: 50 })
  expect(Object.isFrozen(lock.names)).toBe(true)
})

test.each([
  ['held', 'held', 'held'],
  ['held', 'unknown', 'unknown'],
  ['unknown', 'released', 'released'],
  ['released', 'lost', 'lost'],
  ['lost', 'held', 'lost'],
] as const)('combines the states %s and %s into %s', (first, second, combined) => {
  a.state = first
  b.state = second
  expect(lock.state).toBe(combined)
})

test('is lost when any of its locks is lost', () => {
  const reason = new LockLostError('b is gone')
  expect(lock.signal.aborted).toBe(false)
  b.state = 'lost'
  b.controller.abort(reason)
  expect(lock.signal.aborted).toBe(true)
  expect(lock.signal.reason).toBe(reason)
  expect(() => lock.assertHeld()).toThrow('b is gone')
})

test('is lost from the start if one of its locks is already lost', () => {
  const reason = new LockLostError('a is gone')
  a.controller.abort(reason)
  expect(new MultiHeldLock([a, b]).signal.reason).toBe(reason)
})

test('is revoked when any of its locks is revoked', () => {
  expect(lock.isRevoked).toBe(false)
  b.isRevoked = true
  expect(lock.isRevoked).toBe(true)
})

test('counts as an unconfirmed release only if none of its locks was lost for another reason', async () => {
  const isUnconfirmed = () => lock.releaseUnlessDetached().then(() => lock.isReleaseUnconfirmed)
  const outcome = { released: false, reason: 'lost' }
  expect(await isUnconfirmed()).toBe(false)
  Object.assign(a, { outcome, isReleaseUnconfirmed: true })
  expect(await isUnconfirmed()).toBe(true)
  Object.assign(b, { outcome })
  expect(await isUnconfirmed()).toBe(false)
})

test('extend() extends every lock', async () => {
  await lock.extend(500)
  await lock.extend()
  expect([a.extended, b.extended]).toEqual([
    [500, undefined],
    [500, undefined],
  ])
  b.state = 'lost'
  await expect(lock.extend()).rejects.toBeInstanceOf(LockLostError)
})

describe('release()', () => {
  test('releases all locks in reverse order of acquisition', async () => {
    await expect(lock.release()).resolves.toEqual({ released: true })
    expect(released).toEqual(['b', 'a'])
  })

  test.each([
    [{ released: false, reason: 'lost' as const }, { released: true }],
    [{ released: true }, { released: false, reason: 'lost' as const }],
    [
      { released: false, reason: 'already released' as const },
      { released: false, reason: 'lost' as const },
    ],
  ])('reports a loss if any lock was lost', async (first, second) => {
    a.outcome = first
    b.outcome = second
    await expect(lock.release()).resolves.toEqual({ released: false, reason: 'lost' })
    expect(released).toHaveLength(2)
  })

  test('reports "already released" if all locks were already released', async () => {
    a.outcome = { released: false, reason: 'already released' }
    b.outcome = { released: false, reason: 'already released' }
    await expect(lock.release()).resolves.toEqual({ released: false, reason: 'already released' })
  })

  test('releases the other locks even if one release fails', async () => {
    b.outcome = new LockUnavailableError('refused')
    await expect(lock.release()).rejects.toThrow('refused')
    expect(released).toEqual(['b', 'a'])
  })

  test('is called by Symbol.asyncDispose', async () => {
    await lock[Symbol.asyncDispose]()
    expect(released).toEqual(['b', 'a'])
  })
})

test('serialize() includes every lock', () => {
  expect(parseSerializedLocks(lock.serialize()).map(({ name, fencingToken }) => [name, fencingToken])).toEqual([
    ['a', 5],
    ['b', 9],
  ])
})
