import { expect, test } from 'vitest'
import { packPools, unpackPools } from '../../../../../src/store/engine/documents/pool-codec.js'
import { decodeState, encodeState } from '../../../../../src/store/engine/documents/state-codec.js'
import { createSharedState, type HolderEntry } from '../../../../../src/store/engine/rules/lock-state.js'
import { moveToPool, refundFromPool } from '../../../../../src/store/engine/rules/pool-rules.js'

const NOW_MS = 1_800_000_000_000
const WINDOW_MS = 60_000

/** Spreads the calls of ten processes over one window. Call `i` has `i + 1` permits, and the first three are still running. */
function fill(count: number): HolderEntry[] {
  const holders: HolderEntry[] = []
  for (let i = 0; i < count; i++) {
    const [id, info, expiresAtMs] = [`s.${i}`, `["web",${i % 10}]`, NOW_MS + 0.5 + (i * WINDOW_MS) / count]
    const claim = { id, mode: 'counted', permits: i + 1, limit: 1e9, ttlMs: WINDOW_MS, priority: 0, info } as const
    const holder = { claim, fencingToken: i, sinceMs: expiresAtMs - WINDOW_MS, expiresAtMs }
    holders.push(holder)
    moveToPool(holders, holder, {
      name: 'a',
      id,
      stepMs: 600,
      remainingMs: 0,
      info,
      othersInfo: '["*"]',
      receipt: i < 3 ? `r${i}` : undefined,
    })
  }
  return holders
}

const sumPermits = (holders: readonly HolderEntry[]) => holders.reduce((sum, { claim }) => sum + claim.permits, 0)

test('a version without pools sees one holder with their sum and their last expiry', () => {
  expect(packPools(fill(400))).toMatchObject([{ claim: { permits: 80_200 }, expiresAtMs: NOW_MS + 59_851 }])
})

test('keeps every share, and makes it expire with its pool', () => {
  const holders = fill(400)
  const unpacked = new Map(unpackPools(packPools(holders)).map((holder) => [holder.claim.id, holder]))
  expect(unpacked.size).toBe(holders.length)
  for (const { claim, share, fencingToken, expiresAtMs } of holders) {
    const isInStep = (atMs: number) => atMs >= expiresAtMs && atMs < expiresAtMs + 600
    expect(unpacked.get(claim.id)).toMatchObject({ claim, share, fencingToken, expiresAtMs: expect.toSatisfy(isInStep) })
  }
})

test.each([400, 4_000])('the document of %i calls is small, and is not written again if it is unchanged', (count) => {
  const document = encodeState({ ...createSharedState(), holders: fill(count) }, NOW_MS)
  expect(document.state.length).toBeLessThan(8_000)
  expect(encodeState(decodeState(document, NOW_MS), NOW_MS + 1, document)).toBe(document)
})

test('a stored receipt allows one refund, and a part of it allows none', () => {
  const holders = unpackPools(packPools(fill(3)))
  for (const receipt of ['r', 'r2', 'r2']) refundFromPool(holders, receipt, 1)
  expect(sumPermits(holders)).toBe(5)
})
