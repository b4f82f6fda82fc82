// Runs the short recipes of docs/rate-limits.md and docs/rate-limit-recipes.md as they are written there, on a fake clock.

import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { createLocksmith } from '../../src/index.js'
import { type ControllableRateLimiter, createRateLimiter } from '../../src/rate-limit/index.js'
import { FakeClock, TestStore } from '../../src/testing/index.js'
import { getGuideExample } from '../support/guides.js'

const MINUTE_MS = 60_000
const DAY_MS = 86_400_000
const AsyncFunction = (async () => {}).constructor as FunctionConstructor

type Send = () => unknown

function createFixture(page = 'rate-limits') {
  const clock = new FakeClock()
  const locksmith = createLocksmith({ store: new TestStore({ clock }), onWarning: ({ message }) => warnings.push(message) })
  const warnings: string[] = []
  const log = vi.fn()
  onTestFinished(async () => {
    await Promise.all([locksmith.close(), clock.advance(5_000)])
    expect(warnings).toEqual([])
  })
  const delay = (delayMs: number) => new Promise<void>((resolve) => clock.after(delayMs, resolve))

  /** Runs the example under a heading, and resolves to the value of the expression `result`. */
  function run<T>(heading: string, result: string, variables = {}, replacements = {}): Promise<T> {
    const scope = { locksmith, createRateLimiter, delay, console: { log }, ...variables }
    const code = getGuideExample(page, heading, replacements).replace(/^import .*/gm, '')
    return new AsyncFunction(...Object.keys(scope), `${code}\nreturn ${result}`)(...Object.values(scope))
  }
  return { clock, locksmith, log, delay, run }
}

const countMostInWindow = (timesMs: readonly number[], windowMs: number): number =>
  Math.max(...timesMs.map((startMs) => timesMs.filter((atMs) => atMs >= startMs && atMs < startMs + windowMs).length))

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
  expect(log.mock.calls).toEqual([['2 calls, 1500 tokens, 1 waiting, next in 599000 ms']])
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

describe('A quota and a gap between calls', () => {
  const CALL_COUNT = 300

  /**
   * Makes all calls at once, and returns what a provider sees that is slow in the first minute.
   *
   * @param stallMs how long the inner limiter starts no call at first, as when the store fails after the outer one has counted them
   */
  async function sendBacklog(replacements = {}, stallMs = 0) {
    const { clock, delay, run } = createFixture('rate-limit-recipes')
    type Recipe = { callShop(send: Send): Promise<unknown>; gap: ControllableRateLimiter }
    const { callShop, gap } = await run<Recipe>('A quota and a gap between calls', '{ callShop, gap }', {}, replacements)
    await gap.pause(stallMs)
    const beganAtMs = clock.now()
    const startsMs: number[] = []
    let runningCount = 0
    let mostRunning = 0
    async function send(): Promise<void> {
      const elapsedMs = clock.now() - beganAtMs
      startsMs.push(elapsedMs)
      mostRunning = Math.max(mostRunning, ++runningCount)
      await delay(elapsedMs < MINUTE_MS ? 2_500 : 50)
      runningCount--
    }
    const calls = Promise.all(Array.from({ length: CALL_COUNT }, () => callShop(send)))
    await Promise.all([calls, clock.advance(20 * MINUTE_MS)])

    const lastHundredMs = startsMs.at(-1)! - startsMs.at(-101)!
    return {
      mostPerMinute: countMostInWindow(startsMs, MINUTE_MS),
      mostPerGap: countMostInWindow(startsMs, 250),
      mostRunning,
      callsPerMinute: (100 * MINUTE_MS) / lastHundredMs,
    }
  }

  test.for([1, 20])('keeps all three limits at nearly the full rate, with a concurrency of %i', async (concurrency) => {
    const seen = await sendBacklog({ 'concurrency: 1': `concurrency: ${concurrency}` })
    expect(seen).toMatchObject({ mostPerMinute: 100, mostPerGap: 1 })
    expect(seen.mostRunning).toBeLessThanOrEqual(concurrency)
    expect(seen.callsPerMinute).toBeGreaterThan(95)
  })

  test('would exceed the quota with concurrency on the inner limiter', async () => {
    const seen = await sendBacklog({ 'concurrency: 1,': '', 'maxCalls: 1 }': 'maxCalls: 1, concurrency: 1 }' })
    expect(seen.mostPerMinute).toBeGreaterThan(150)
  })

  test.for([
    [100, 110],
    [90, 100],
  ])('after a stall, a maxCalls of %i and a concurrency of 10 start %i calls in a minute', async ([maxCalls, mostPerMinute]) => {
    const replacements = { 'concurrency: 1': 'concurrency: 10', 'maxCalls: 100': `maxCalls: ${maxCalls}` }
    expect(await sendBacklog(replacements, 2 * MINUTE_MS)).toMatchObject({ mostPerMinute })
  })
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
