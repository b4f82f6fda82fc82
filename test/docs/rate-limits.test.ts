// Runs the short recipes of docs/rate-limits.md and docs/rate-limit-recipes.md as they are written there, on a fake clock.

import { describe, expect, test, vi } from 'vitest'
import { type ControllableRateLimiter, createRateLimiter } from '../../src/rate-limit/index.js'
import { getGuideExample } from '../support/guides.js'
import { countMostInWindow, createFixture, type Send } from './rate-limit-fixture.js'

const MINUTE_MS = 60_000
const DAY_MS = 86_400_000

test.for([
  ['3', 3_000],
  ['Wed, 01 May 2030 12:00:20 GMT', 20_000],
  ['Wed, 01 May 2030 11:59:59 GMT', 5_000],
  ['0', 5_000],
  ['soon', 5_000],
  [null, 5_000],
] as const)('Calling a model: Retry-After %s pauses for %i ms', ([header, expectedMs]) => {
  const [source] = /^function parseRetryAfterMs[\s\S]*?^}/m.exec(getGuideExample('rate-limits', 'Calling a model')) ?? []
  const parseRetryAfterMs = new Function('Date', `return ${source}`)({ parse: Date.parse, now: () => Date.parse('2030-05-01T12:00:00Z') })
  expect(parseRetryAfterMs(header)).toBe(expectedMs)
})

test('Failures: tryUsing() says when to retry', async () => {
  const { clock, locksmith, log, run } = createFixture()
  const send = vi.fn()
  const variables = { model: createRateLimiter(locksmith, 'model', { windowMs: MINUTE_MS, maxWeight: 2_000 }), send, request: {} }
  expect(await run('Failures', 'result.ran', variables)).toBe(true)
  await clock.advance(20_000)
  expect(await run('Failures', 'result.ran', variables)).toBe(false)
  expect(log.mock.calls).toEqual([['Try again in 41 s']])
  await clock.advance(41_000)
  expect(await run('Failures', 'result.ran', variables)).toBe(true)
  expect(send).toHaveBeenCalledTimes(2)
})

test('Reading and resetting the quota: reports the usage, and ends a pause', async () => {
  const { clock, locksmith, log, run } = createFixture()
  const model = createRateLimiter(locksmith, 'model', { windowMs: MINUTE_MS, maxCalls: 2, maxWeight: 5_000 })
  for (const weight of [1_000, 500]) await model.using({ weight }, () => {})
  await model.pause(10 * MINUTE_MS)
  const send = vi.fn()
  const waiting = model.using({ weight: 100 }, send)
  await clock.advance(1_000)
  await run('Reading and resetting the quota', '', { model })
  expect(log.mock.calls).toEqual([['2 calls, 1500 tokens, 1 waiting, room in 599000 ms']])
  await clock.advance(0)
  expect(send).toHaveBeenCalledOnce()
  await waiting
  expect(await model.status()).toEqual({ calls: 1, weight: 100, waiting: 0, retryAfterMs: 0 })
})

test.for([
  ['keeps both limits after a pause', {}, 30],
  ['would exceed the outer limit without the longer window', { ' + waitMs': '' }, 60],
] as const)('Per minute and per day: %s', async ([, replacements, mostPerDay]) => {
  const { clock, run } = createFixture('rate-limit-recipes')
  const { search, perMinute } = await run<{ search(send: Send): Promise<unknown>; perMinute: ControllableRateLimiter }>(
    'Per minute and per day',
    '{ search, perMinute }',
    {},
    { 'maxCalls: 1_000': 'maxCalls: 30', ...replacements },
  )
  const startsMs: number[] = []
  const searchAll = () => Promise.all(Array.from({ length: 30 }, () => search(() => startsMs.push(clock.now()))))
  await perMinute.pause(3 * MINUTE_MS)
  await Promise.all([searchAll(), clock.advance(DAY_MS + 2_000)])
  await Promise.all([searchAll(), clock.advance(10 * MINUTE_MS)])
  expect([countMostInWindow(startsMs, MINUTE_MS), countMostInWindow(startsMs, DAY_MS)]).toEqual([20, mostPerDay])
})

test('A quota that resets at midnight: refuses until midnight', async () => {
  const { clock, run } = createFixture('rate-limit-recipes')
  const offsetMs = Date.parse('2030-05-01T23:00:00Z') - clock.now()
  class FakeDate extends Date {
    constructor() {
      super(offsetMs + clock.now())
    }
  }
  const heading = 'A quota that resets at midnight'
  const geocode = await run<(send: Send) => Promise<unknown>>(heading, 'geocode', { Date: FakeDate }, { '2_500': '40' })
  for (const date of ['2030-05-01', '2030-05-02']) {
    for (let i = 0; i < 40; i++) expect(await geocode(() => i)).toBe(i)
    await clock.advance(59 * MINUTE_MS)
    await expect(geocode(() => {})).rejects.toThrow(`The quota of ${date} is used up`)
    await clock.advance(MINUTE_MS)
  }
})

test('Per key and overall: keeps both limits behind a backlog, also if calls fail', async () => {
  const { clock, run } = createFixture('rate-limit-recipes')
  const post = await run<(chatId: number, send: Send) => Promise<unknown>>('Per key and overall', 'post')
  const starts: { chatId: number; atMs: number }[] = []
  const chatIds = [...Array.from({ length: 70 }, (_, i) => i + 1), 0, 0, 0, 0]
  const send = (chatId: number) => () => {
    if (starts.push({ chatId, atMs: clock.now() }) % 2 === 0) throw new Error('not now')
  }
  const calls = Promise.allSettled(chatIds.map((chatId) => post(chatId, send(chatId))))
  await clock.advance(10_000)
  await calls
  const countMost = (selected: typeof starts) =>
    countMostInWindow(
      selected.map(({ atMs }) => atMs),
      1_000,
    )
  expect([starts.length, countMost(starts), countMost(starts.filter(({ chatId }) => chatId === 0))]).toEqual([74, 30, 1])
})

describe('Limits', () => {
  test.for([
    [1_000, 10],
    [MINUTE_MS, 600],
    [DAY_MS, 1_000],
  ] as const)('a window of %i ms has a margin of %i ms, plus about 20 ms', async ([windowMs, marginMs]) => {
    const { clock, locksmith } = createFixture()
    const limiter = createRateLimiter(locksmith, 'model', { windowMs, maxCalls: 1 })
    await limiter.using(() => {})
    await clock.advance(windowMs + marginMs)
    expect(await limiter.tryUsing(() => {})).toMatchObject({ ran: false })
    await clock.advance(30)
    expect(await limiter.tryUsing(() => {})).toMatchObject({ ran: true })
  })
})
