import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { TokenRanges } from '../../../src/lease/token-ranges.js'
import { SPARE_TOKENS } from '../../../src/store/store.js'
import { createSharedGrant, type SharedGrantOverrides } from '../../support/lease/shared-grants.js'
import { HANDOFF_LIMITS } from '../../support/store/lock-manager.js'

const START_MS = 1_000
const FIRST_TOKEN = 1_000_000
const WINDOW_MS = 5_000
const UNCONTENDED = 'none'

const createGrant = (overrides: SharedGrantOverrides = {}) =>
  createSharedGrant(START_MS, { fencingToken: FIRST_TOKEN, allowsHandoff: true, othersWait: false, ...overrides })

test('caps the lease at the requested ttlMs, regardless of the reply', () => {
  const { request: asked, validUntilMs } = createGrant({ validUntilMs: Number.MAX_SAFE_INTEGER })
  expect(validUntilMs).toBe(START_MS + asked.ttlMs)
})

describe('the fencing tokens of an exclusive lock', () => {
  test('increase by one, however much time has passed', () => {
    const sharedGrant = createGrant()
    expect(sharedGrant.handOff(START_MS + 1, 0, UNCONTENDED, HANDOFF_LIMITS)).toBe(FIRST_TOKEN + 1)
    expect(sharedGrant.handOff(START_MS + 500, 0, UNCONTENDED, HANDOFF_LIMITS)).toBe(FIRST_TOKEN + 2)
    expect([sharedGrant.firstToken, sharedGrant.lastToken]).toEqual([FIRST_TOKEN, FIRST_TOKEN + 2])
  })

  test('are never reused: a handoff fails if no new token is available yet', () => {
    const sharedGrant = createGrant()
    expect(sharedGrant.handOff(START_MS, 0, UNCONTENDED, HANDOFF_LIMITS)).toBeUndefined()
    expect(sharedGrant.hasUnreportedToken).toBe(false)
    expect(sharedGrant.handOff(START_MS + 0.002, 0, UNCONTENDED, HANDOFF_LIMITS)).toBe(FIRST_TOKEN + 1)
    expect(sharedGrant.handOff(START_MS + 0.002, 0, UNCONTENDED, HANDOFF_LIMITS)).toBeUndefined()
    expect(sharedGrant.lastToken).toBe(FIRST_TOKEN + 1)
  })

  test('increase, and never exceed the token that the server would issue at the same time', () => {
    fc.assert(
      fc.property(fc.array(fc.double({ min: 0, max: 300, noNaN: true }), { maxLength: 40 }), (pauses) => {
        const sharedGrant = createGrant()
        let [nowMs, last] = [START_MS, FIRST_TOKEN]
        for (const pauseMs of pauses) {
          nowMs += pauseMs
          const token = sharedGrant.handOff(nowMs, 0, UNCONTENDED, HANDOFF_LIMITS)
          if (token === undefined) continue
          expect(Number.isSafeInteger(token)).toBe(true)
          expect(token).toBeGreaterThan(last)
          // Allows for a server clock that runs 1% slower.
          expect(token).toBeLessThanOrEqual(FIRST_TOKEN + (nowMs - START_MS) * 990)
          last = token
        }
        expect(sharedGrant.lastToken).toBe(last)
      }),
    )
  })

  test('exceed the token of a multi-name lock that the grant was part of', () => {
    const sharedGrant = createGrant()
    sharedGrant.raiseToken(FIRST_TOKEN + 990)
    expect(sharedGrant.handOff(START_MS + 1, 0, UNCONTENDED, HANDOFF_LIMITS)).toBeUndefined()
    expect([sharedGrant.hasUnreportedToken, sharedGrant.lastToken]).toEqual([true, FIRST_TOKEN + 990])
    expect(sharedGrant.handOff(START_MS + 1.1, 0, UNCONTENDED, HANDOFF_LIMITS)).toBe(FIRST_TOKEN + 991)
  })
})

test('a counted grant has 15 additional tokens, regardless of the elapsed time', () => {
  const sharedGrant = createGrant({ mode: 'counted', permits: 2, limit: 5 })
  const tokens = Array.from({ length: SPARE_TOKENS }, () => sharedGrant.handOff(START_MS, 0, UNCONTENDED, HANDOFF_LIMITS))
  expect(tokens).toEqual(Array.from({ length: SPARE_TOKENS }, (_, i) => FIRST_TOKEN + 1 + i))
  expect(sharedGrant.handOff(START_MS + 1_000, 0, UNCONTENDED, HANDOFF_LIMITS)).toBeUndefined()
  expect(sharedGrant.lastToken).toBe(FIRST_TOKEN + SPARE_TOKENS)
})

describe('a handoff fails', () => {
  const handOffLater = (sharedGrant: ReturnType<typeof createGrant>, limits = HANDOFF_LIMITS) =>
    sharedGrant.handOff(START_MS + 1, 0, UNCONTENDED, limits)

  test.each([undefined, false])('if the grant does not allow handoff: %s', (canHandOn) => {
    expect(handOffLater(createGrant({ allowsHandoff: canHandOn }))).toBeUndefined()
  })

  test('if the grant is sealed because another process may use its id', () => {
    const sharedGrant = createGrant()
    sharedGrant.disableHandoff()
    expect(handOffLater(sharedGrant)).toBeUndefined()
    expect(sharedGrant.hasUnreportedToken).toBe(false)
  })

  test('if handoff is disabled, even without contention', () => {
    expect(handOffLater(createGrant(), { maxCount: 0, maxDurationMs: 50 })).toBeUndefined()
  })

  test('if a pushed grant lasts only for the claim window', () => {
    expect(handOffLater(createGrant({ pushed: true, validUntilMs: START_MS + WINDOW_MS }))).toBeUndefined()
  })

  test.each([
    [30_000, 21_310],
    [600, 436],
  ])('if a lease of %i ms has less than %i ms left, including the safety margin', (ttlMs, minRemainingMs) => {
    const validUntilMs = START_MS + minRemainingMs + 100
    const sharedGrant = createGrant({ ttlMs, validUntilMs })
    expect(sharedGrant.handOff(validUntilMs - minRemainingMs + 0.1, 0, UNCONTENDED, HANDOFF_LIMITS)).toBeUndefined()
    expect(sharedGrant.handOff(validUntilMs - minRemainingMs - 0.1, 0, UNCONTENDED, HANDOFF_LIMITS)).toBeGreaterThan(FIRST_TOKEN)
    sharedGrant.confirm(validUntilMs + 100, ttlMs)
    expect(sharedGrant.handOff(validUntilMs - minRemainingMs + 0.1, 0, UNCONTENDED, HANDOFF_LIMITS)).toBeGreaterThan(FIRST_TOKEN)
  })

  test.each<SharedGrantOverrides>([{}, { mode: 'counted', limit: 5 }, { mode: 'counted', limit: 0 }, { spareTokensOnly: true }])(
    'if the grant is older than five seconds, even after a renewal and a handoff: %j',
    (overrides) => {
      const sharedGrant = createGrant(overrides)
      sharedGrant.confirm(START_MS + 34_000, 30_000)
      expect(sharedGrant.handOff(START_MS + 5_000, 0, UNCONTENDED, HANDOFF_LIMITS)).toBe(FIRST_TOKEN + 1)
      expect(sharedGrant.handOff(START_MS + 5_001, 0, UNCONTENDED, HANDOFF_LIMITS)).toBeUndefined()
    },
  )

  test('if the lease was extended beyond the ttlMs of the next waiter', () => {
    const sharedGrant = createGrant({ ttlMs: 1_000 })
    sharedGrant.confirm(START_MS + 4_000, 4_000)
    expect(handOffLater(sharedGrant)).toBeUndefined()
    expect(sharedGrant.handOff(START_MS + 3_100, 0, UNCONTENDED, HANDOFF_LIMITS)).toBeGreaterThan(FIRST_TOKEN)
  })
})

describe('without contention', () => {
  test('the number of handoffs is limited only by the 1,000 reserved tokens', () => {
    const sharedGrant = createGrant({ validUntilMs: START_MS + 30_000 })
    for (let i = 1; i <= 1_000; i++) expect(sharedGrant.handOff(START_MS + i, 0, UNCONTENDED, HANDOFF_LIMITS)).toBe(FIRST_TOKEN + i)
    expect(sharedGrant.handOff(START_MS + 1_001, 0, UNCONTENDED, HANDOFF_LIMITS)).toBeUndefined()
  })
})

describe('while other processes wait', () => {
  test('allows 16 handoffs', () => {
    const sharedGrant = createGrant()
    for (let i = 1; i <= 16; i++) expect(sharedGrant.handOff(START_MS + i, 0, START_MS, HANDOFF_LIMITS)).toBe(FIRST_TOKEN + i)
    expect(sharedGrant.handOff(START_MS + 17, 0, START_MS, HANDOFF_LIMITS)).toBeUndefined()
    expect(sharedGrant.lastToken).toBe(FIRST_TOKEN + 16)
  })

  test('allows handoffs for 50 ms', () => {
    const sharedGrant = createGrant()
    expect(sharedGrant.handOff(START_MS + 49.9, 0, START_MS, HANDOFF_LIMITS)).toBeDefined()
    expect(sharedGrant.handOff(START_MS + 50, 0, START_MS, HANDOFF_LIMITS)).toBeUndefined()
  })

  test('counts only the handoffs since contention began', () => {
    const sharedGrant = createGrant()
    for (let i = 1; i <= 100; i++) sharedGrant.handOff(START_MS + i, 0, UNCONTENDED, HANDOFF_LIMITS)
    const contendedSinceMs = START_MS + 100
    for (let i = 1; i <= 16; i++) expect(sharedGrant.handOff(contendedSinceMs + i, 0, contendedSinceMs, HANDOFF_LIMITS)).toBeDefined()
    expect(sharedGrant.handOff(contendedSinceMs + 17, 0, contendedSinceMs, HANDOFF_LIMITS)).toBeUndefined()
  })

  test('counts from the grant if contention began earlier, so each grant gets a full budget', () => {
    const sharedGrant = createGrant()
    expect(sharedGrant.handOff(START_MS + 49, 0, START_MS - 10_000, HANDOFF_LIMITS)).toBeDefined()
    expect(sharedGrant.handOff(START_MS + 50, 0, START_MS - 10_000, HANDOFF_LIMITS)).toBeUndefined()
  })

  test('does not reset the budget on a later contention notification', () => {
    const sharedGrant = createGrant()
    expect(sharedGrant.handOff(START_MS + 10, 0, START_MS + 5, HANDOFF_LIMITS)).toBeDefined()
    expect(sharedGrant.handOff(START_MS + 54, 0, START_MS + 40, HANDOFF_LIMITS)).toBeDefined()
    expect(sharedGrant.handOff(START_MS + 55, 0, START_MS + 54, HANDOFF_LIMITS)).toBeUndefined()
  })

  test('does not hand off to a lower priority, because a remote waiter may have a higher one', () => {
    const sharedGrant = createGrant({ priority: 1 })
    expect(sharedGrant.handOff(START_MS + 1, 0, START_MS, HANDOFF_LIMITS)).toBeUndefined()
    expect(sharedGrant.handOff(START_MS + 2, 1, START_MS, HANDOFF_LIMITS)).toBeDefined()
    expect(sharedGrant.handOff(START_MS + 3, 2, START_MS, HANDOFF_LIMITS)).toBeDefined()
    expect(sharedGrant.handOff(START_MS + 4, 1, START_MS, HANDOFF_LIMITS)).toBeUndefined()
    // Without contention, only the priorities of local waiters matter.
    expect(sharedGrant.handOff(START_MS + 5, 0, UNCONTENDED, HANDOFF_LIMITS)).toBeDefined()
    expect(sharedGrant.handOff(START_MS + 6, 0, START_MS, HANDOFF_LIMITS)).toBeDefined()
  })

  test('resets the budget when contention ends', () => {
    const sharedGrant = createGrant()
    for (let i = 1; i <= 16; i++) sharedGrant.handOff(START_MS + i, 0, START_MS, HANDOFF_LIMITS)
    expect(sharedGrant.handOff(START_MS + 20, 0, UNCONTENDED, HANDOFF_LIMITS)).toBeDefined()
    for (let i = 1; i <= 16; i++) expect(sharedGrant.handOff(START_MS + 20 + i, 0, START_MS + 20, HANDOFF_LIMITS)).toBeDefined()
    expect(sharedGrant.handOff(START_MS + 37, 0, START_MS + 20, HANDOFF_LIMITS)).toBeUndefined()
  })
})

describe('while contention is unknown', () => {
  test.each([true, undefined])('assumes contention since the grant, unless the grant ruled it out: othersWait %s', (othersWait) => {
    const sharedGrant = createGrant({ othersWait })
    expect(sharedGrant.handOff(START_MS + 49, 0, 'unknown', HANDOFF_LIMITS)).toBeDefined()
    expect(sharedGrant.handOff(START_MS + 50, 0, 'unknown', HANDOFF_LIMITS)).toBeUndefined()
  })

  test('assumes that contention began after an uncontended grant', () => {
    const sharedGrant = createGrant({ othersWait: false })
    for (let i = 1; i <= 16; i++) expect(sharedGrant.handOff(START_MS + 100 + i, 0, 'unknown', HANDOFF_LIMITS)).toBeDefined()
    expect(sharedGrant.handOff(START_MS + 117, 0, 'unknown', HANDOFF_LIMITS)).toBeUndefined()
    // The store reports that no other process waits.
    expect(sharedGrant.handOff(START_MS + 118, 0, UNCONTENDED, HANDOFF_LIMITS)).toBeDefined()
    expect(sharedGrant.handOff(START_MS + 119, 0, 'unknown', HANDOFF_LIMITS)).toBeDefined()
  })

  test('keeps counting from the contention that was reported earlier', () => {
    const sharedGrant = createGrant({ othersWait: false })
    for (let i = 1; i <= 16; i++) sharedGrant.handOff(START_MS + i, 0, i % 2 === 0 ? START_MS : 'unknown', HANDOFF_LIMITS)
    expect(sharedGrant.handOff(START_MS + 17, 0, 'unknown', HANDOFF_LIMITS)).toBeUndefined()
  })
})

describe('a confirmed renewal', () => {
  test('extends the lease and never shortens it', () => {
    const sharedGrant = createGrant({ validUntilMs: 6_000 })
    sharedGrant.confirm(9_000, 3_000)
    sharedGrant.confirm(8_000, 3_000)
    expect(sharedGrant.validUntilMs).toBe(9_000)
  })

  test('for 1 ms does not shorten the lease even after a possible suspend of an hour', () => {
    const sharedGrant = createSharedGrant(0, { ttlMs: 30_000, validUntilMs: 30_000 })
    const missedMs = (sinceMs: number) => (sinceMs < 50 ? 3_600_000 : 0)
    sharedGrant.confirm(101, 1, missedMs)
    expect(sharedGrant.validUntilMs).toBe(30_000)
    // A renewal for the remaining duration removes the uncertainty.
    sharedGrant.confirm(29_998, 29_898, missedMs)
    expect(sharedGrant.validUntilMs).toBe(29_998)
  })
})

test("a quorum's exclusive grant has only its reserved tokens, regardless of the elapsed time", () => {
  const sharedGrant = createGrant({ spareTokensOnly: true })
  const tokens = Array.from({ length: SPARE_TOKENS + 1 }, () => sharedGrant.handOff(START_MS + 100, 0, UNCONTENDED, HANDOFF_LIMITS))
  expect(tokens.slice(-2)).toEqual([FIRST_TOKEN + SPARE_TOKENS, undefined])
})

test('a token from the range of a newer grant must be confirmed, because the older grant may have been lost', () => {
  const ranges = new TokenRanges()
  const sharedGrant = createGrant({ mode: 'counted', limit: 2 })
  sharedGrant.tokenRange = ranges.addGrant('a', FIRST_TOKEN)
  const handOff = () => [sharedGrant.handOff(START_MS, 0, UNCONTENDED, HANDOFF_LIMITS), sharedGrant.isTokenUnconfirmed]
  expect(handOff()).toEqual([FIRST_TOKEN + 1, false])
  ranges.addGrant('a', 2 * FIRST_TOKEN)
  expect(handOff()).toEqual([2 * FIRST_TOKEN + 1, true])
  expect(handOff()).toEqual([undefined, true])
})
