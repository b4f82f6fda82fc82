import { describe, expect, test } from 'vitest'
import { PAUSE_OWNER, PERMIT_OWNER } from '../../../src/limiter-contract.js'
import { groupByLimiter, groupByName, summarizeLimiter, summarizeProcesses } from '../../../src/locks/limiter-summary.js'
import type { LockInfo } from '../../../src/locks/lock-info.js'

const WINDOW_MS = 60_000

const entry = (name: string, fields: Partial<LockInfo> = {}): LockInfo => {
  return { name, mode: 'shared', permits: 1, limit: 10, clientId: 'client', host: 'web', pid: 1, ...fields }
}
const marked = (kind: string, fields: Partial<LockInfo> = {}) => entry(`llm:${kind}`, { rateLimiter: 'llm', ...fields })
const used = (kind: string, permits: number, expiresInMs: number, fields: Partial<LockInfo> = {}) =>
  marked(kind, { owner: PERMIT_OWNER, permits, expiresInMs, heldMs: WINDOW_MS - expiresInMs, ...fields })
const pause = (expiresInMs: number, fields: Partial<LockInfo> = {}) =>
  marked('calls', { owner: PAUSE_OWNER, permits: 10, expiresInMs, heldMs: 0, ...fields })

describe('summarizeLimiter', () => {
  const FULL = [used('calls', 6, 40_000), used('calls', 4, 10_000)]

  test.each([
    ['room', [used('calls', 9, 10_000)], [], { calls: 9, maxCalls: 10, maxWeight: undefined, retryAfterMs: 0 }],
    ['a used-up quota', FULL, [], { calls: 10, waiting: 0, retryAfterMs: 10_000 }],
    ['waiters that take the first free permits', FULL, [marked('calls', { claims: 4 })], { waiting: 4, retryAfterMs: 40_000 }],
    ['waiters for more than a window', FULL, [marked('calls', { claims: 10 })], { retryAfterMs: WINDOW_MS + 10_000, nextStartMs: 10_000 }],
    ['calls that wait for their turn', FULL, [marked('queue', { claims: 4 })], { waiting: 4, retryAfterMs: 40_000 }],
    ['overlapping pauses', [used('calls', 2, 500), pause(3_000), pause(7_000)], [], { calls: 2, pausedMs: 7_000, retryAfterMs: 7_000 }],
    ['a pause that ends before there is room', [...FULL, pause(3_000)], [], { pausedMs: 3_000, retryAfterMs: 10_000 }],
    ['weight above the limit', [used('weight', 3, 1_000), used('weight', 12, 5_000)], [], { weight: 15, retryAfterMs: 5_000 }],
    ['different limits', [used('calls', 10, 1_000), used('calls', 1, 1_000, { limit: 20 })], [], { maxCalls: 20, retryAfterMs: 0 }],
    ['concurrency', [marked('concurrency', { limit: 1 })], [marked('concurrency', { limit: 1 })], { slots: 1, concurrency: 1, waiting: 1 }],
  ])('with %s', (_, held, pending, expected) => {
    expect(summarizeLimiter({ held, pending })).toMatchObject(expected)
  })

  test('prefers known limits, and counts 0 for a limit that is not set', () => {
    const held = [used('calls', 5, 1_000), used('weight', 5, 2_000)]
    const summary = summarizeLimiter({ held, pending: [] }, { windowMs: WINDOW_MS, maxWeight: 8, weight: 4 })
    expect(summary).toMatchObject({ calls: 0, weight: 5, maxWeight: 8, retryAfterMs: 2_000 })
  })
})

describe('groupByLimiter', () => {
  /** Describes each group by its kind, its name and its number of entries. */
  async function describeGroups(held: LockInfo[], pending: LockInfo[] = [], prefix?: string): Promise<string[]> {
    const groups = await groupByLimiter(await groupByName({ held, pending }), prefix)
    return groups.map((group) => `${group.limiter ? 'limiter' : 'lock'} ${group.name} ${group.held.length + group.pending.length}`).sort()
  }

  test('keeps a lock that has the name of a limiter', async () => {
    expect(await describeGroups([entry('llm'), marked('calls')], [marked('weight')])).toEqual(['limiter llm 2', 'lock llm 1'])
  })

  test('includes the unmarked slots and queue of 3.3.0', async () => {
    expect(await describeGroups([entry('llm:concurrency'), marked('calls')], [entry('llm:queue')])).toEqual(['limiter llm 3'])
  })

  test("keeps an application's own locks whose names have a limiter's suffix", async () => {
    const held = [entry('mail:queue'), entry('llm:weight'), marked('calls')]
    expect(await describeGroups(held)).toEqual(['limiter llm 1', 'lock llm:weight 1', 'lock mail:queue 1'])
  })

  test.each([
    ['ll', 'limiter llm 1'],
    ['llm:', 'limiter llm 1'],
    ['llm:c', 'lock llm:calls 1'],
  ])('groups only if the prefix includes all locks of the limiter: %s', async (prefix, group) => {
    expect(await describeGroups([marked('calls')], [], prefix)).toEqual([group])
  })
})

test('summarizeProcesses orders the processes by pause, waiting calls and usage', () => {
  const held = [used('calls', 1, 500), used('calls', 2, 500, { pid: 2 }), used('calls', 3, 900, { pid: 2 }), pause(700, { pid: 4 })]
  expect(summarizeProcesses({ held, pending: [marked('calls', { pid: 3, claims: 2 })] })).toMatchObject([
    { process: { host: 'web', pid: 4 }, calls: 0, pausedMs: 700 },
    { process: { pid: 3 }, calls: 0, waiting: 2 },
    { process: { pid: 2 }, calls: 5, waiting: 0 },
    { process: { pid: 1 }, calls: 1 },
  ])
})
