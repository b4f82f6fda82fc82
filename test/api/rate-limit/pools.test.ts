/** The store pools the used permits of all processes. */

import { expect, test } from 'vitest'
import type { LockInfo } from '../../../src/index.js'
import { summarizeProcesses } from '../../../src/locks/limiter-summary.js'
import { createRateLimiter } from '../../../src/rate-limit/index.js'
import { describeEachStore } from '../../support/stores.js'
import { eventually } from '../../support/util/until.js'

const LIMITS = { windowMs: 30 * 86_400_000, maxWeight: 1_000 }

describeEachStore((store) => {
  function open(name = 'web') {
    const locksmith = store.create({ name })
    const limiter = createRateLimiter(locksmith, 'api', LIMITS)
    const getEntries = () => locksmith.query({ name: 'api:weight' })
    /** Starts a call, and resolves to a function that ends it with its actual weight. */
    const start = (weight: number) =>
      new Promise<(actualWeight: number) => Promise<unknown>>((onStart) => {
        const run = () => new Promise<number>((resolve) => onStart((actualWeight) => Promise.all([resolve(actualWeight), running])))
        const running = limiter.using({ weight, actualWeight: (result) => result }, run)
      })
    return { locksmith, limiter, getEntries, start, getWeight: async () => (await limiter.status()).weight }
  }

  async function callAndClose(name: string, weight: number): Promise<void> {
    const { locksmith, limiter } = open(name)
    await limiter.using({ weight }, () => {})
    await locksmith.close()
  }

  test('close() waits until the permits of a single call are in the pool', async () => {
    for (let count = 0; count < 5; count++) await callAndClose('web', 10)
    const { getEntries, getWeight } = open()
    // The calls may fall into two steps.
    expect((await getEntries()).held.length).toBeLessThanOrEqual(2)
    expect(await getWeight()).toBe(50)
  })

  test('keeps the shares of 20 processes, and sums the rest', async () => {
    const labels = Array.from({ length: 23 }, (_, index) => `w;a${index},"%1\n`)
    for (const [index, label] of labels.entries()) await callAndClose(label, index + 1)
    await callAndClose(labels[0] as string, 100)
    const shares = summarizeProcesses(await open().getEntries()).map(({ process, weight }) => [process.label, weight] as const)
    const expected = labels.slice(0, 20).map((label, index) => [label, index === 0 ? 101 : index + 1] as const)
    expect(new Map(shares)).toEqual(new Map([...expected, ['other processes', 21 + 22 + 23]]))
  })

  test('a refund lowers the share of its process, and admits a waiting call', async () => {
    const [first, second] = [open('first'), open('second')]
    const [endFirst, endSecond] = [await first.start(600), await second.start(400)]
    const waiting = second.limiter.using({ weight: 500 }, () => {})
    await eventually(async () => expect((await first.getEntries()).pending).toHaveLength(1))
    await endFirst(100)
    await waiting
    await endSecond(0)
    expect(summarizeProcesses(await first.getEntries()).map(({ process, weight }) => `${process.label} ${weight}`)).toEqual([
      'second 500',
      'first 100',
    ])
  })

  test('a refund of all permits leaves nothing', async () => {
    const { start, locksmith } = open()
    await (await start(600))(0)
    expect(await locksmith.query()).toEqual({ held: [], pending: [] })
    await store.redis?.expectOnlyTokens()
  })

  test('a refund does not lower the pool that follows a reset', async () => {
    const { locksmith, start, getWeight } = open()
    const endEarlier = await start(600)
    expect(await locksmith.forceRelease('api:weight')).toBe(1)
    const endLater = await start(900)
    await endEarlier(1)
    expect(await getWeight()).toBe(900)
    await endLater(800)
    expect(await getWeight()).toBe(800)
  })

  test("forceRelease() of one process's share keeps the others", async () => {
    await callAndClose('first', 10)
    await callAndClose('second', 20)
    const { locksmith, getEntries, limiter } = open()
    const share = (await getEntries()).held.find(({ label }) => label === 'first') as LockInfo
    expect(await locksmith.forceRelease('api:weight', share)).toBe(1)
    expect((await getEntries()).held).toMatchObject([{ label: 'second', permits: 20, limit: 1_000, rateLimiter: 'api' }])
    expect([(await limiter.tryUsing({ weight: 981 }, () => {})).ran, (await limiter.tryUsing({ weight: 980 }, () => {})).ran]).toEqual([
      false,
      true,
    ])
  })
})
