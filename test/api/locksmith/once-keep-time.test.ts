import { expect, onTestFinished, test } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { collectEvents, getRejection } from '../../support/locksmiths.js'

/** The `keepMs` option of `once()` as a function of the result. */

function setUp() {
  const clock = new FakeClock()
  const locksmith = createLocksmith({ store: new TestStore({ clock }) })
  onTestFinished(() => locksmith.close())
  return { clock, locksmith }
}

test.each(['once', 'tryOnce'] as const)('%s() caches the result for the returned duration, rounded down', async (method) => {
  const { clock, locksmith } = setUp()
  const token = { expiresInSeconds: 3_597 }
  const options = { keepMs: (result: typeof token) => result.expiresInSeconds * 700 + 0.9 }
  await (method === 'once' ? locksmith.once('token', options, () => token) : locksmith.tryOnce('token', options, () => token))
  await clock.advance(3_597 * 700 - 1)
  expect(await locksmith.once('token', () => 'new')).toEqual(token)
  await clock.advance(1)
  expect(await locksmith.once('token', () => 'new')).toBe('new')
})

test.each<[string, () => unknown, string | undefined]>([
  ['returns a negative duration', () => -5, undefined],
  ['returns NaN', () => Number.NaN, 'returned NaN'],
  ['returns a timestamp', () => 1_700_000_000_000, 'returned 1700000000000'],
  ['returns nothing', () => undefined, 'returned undefined'],
  ['returns the token', () => 'secret', 'returned a value of type string'],
  ['rejects', () => Promise.reject(new Error('late')), 'returned a promise'],
  ['throws', () => JSON.parse('{'), 'threw SyntaxError'],
])('returns the result without caching it if the function %s', async (_, keepMs, problem) => {
  const { locksmith } = setUp()
  const warnings = await collectEvents('halocksmith:warning', async () => {
    expect(await locksmith.once('token', { keepMs: keepMs as () => number }, () => 'secret')).toBe('secret')
  })
  expect(warnings).toEqual(problem === undefined ? [] : [{ name: 'token', code: 'ONCE_RESULT', message: expect.stringContaining(problem) }])
  expect(JSON.stringify(warnings)).not.toContain('secret')
  expect(await locksmith.tryOnce('token', () => 'new')).toEqual({ ran: true, value: 'new' })
})

test('does not call the function if the callback fails', async () => {
  const { locksmith } = setUp()
  const results: unknown[] = []
  const error = new Error('refused')
  expect(await getRejection(locksmith.once('token', { keepMs: (result) => results.push(result) }, () => Promise.reject(error)))).toBe(error)
  expect(results).toEqual([])
})

test('rejects a function together with everyMs', async () => {
  const call = setUp().locksmith.once('token', { keepMs: () => 1, everyMs: 60_000 }, () => 1)
  expect(await getRejection(call)).toMatchObject({ code: 'LOCK_OPTION', option: 'keepMs' })
})
