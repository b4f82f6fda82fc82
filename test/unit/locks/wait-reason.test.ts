import { expect, test } from 'vitest'
import { summarizeLimiter } from '../../../src/locks/limiter-summary.js'
import type { LockInfo } from '../../../src/locks/lock-info.js'
import { getWaitReason } from '../../../src/locks/wait-reason.js'
import { MIN_STALLED_MS } from '../../../src/util/time/lease-timing.js'

const entry = (name: string, fields: Partial<LockInfo>): LockInfo => {
  return { name, mode: 'shared', permits: 1, limit: 1, clientId: 'client', ...fields }
}

test.each<[string, Partial<LockInfo>, string | undefined]>([
  ['may block a mutex', { mode: 'exclusive' }, 'transaction'],
  ['may block a reader', { limit: null }, 'transaction'],
  ['cannot block a semaphore with several permits', { limit: 2 }, undefined],
])('an open transaction %s', (_, fields, reason) => {
  const pending = [entry('report', { waitingMs: 5_000, ...fields })]
  expect(getWaitReason({ name: 'report', held: [], pending }, true)).toBe(reason)
})

test.each([
  ['all', 2, 'slots'],
  ['only some', 1, undefined],
])('the wait reason of a rate limiter whose stalled calls have %s of its slots', (_, slotCount, reason) => {
  const slot = entry('llm:concurrency', { rateLimiter: 'llm', limit: 2 })
  const entries = { held: Array.from({ length: slotCount }, () => ({ ...slot, heldMs: MIN_STALLED_MS })), pending: [slot] }
  expect(getWaitReason({ name: 'llm', ...entries, limiter: summarizeLimiter(entries) }, false)).toBe(reason)
})
