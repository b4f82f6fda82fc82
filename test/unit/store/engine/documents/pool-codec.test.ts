import { expect, test } from 'vitest'
import { packPools, unpackPools } from '../../../../../src/store/engine/documents/pool-codec.js'
import { decodeState, encodeState } from '../../../../../src/store/engine/documents/state-codec.js'
import { createSharedState, type HolderEntry } from '../../../../../src/store/engine/rules/lock-state.js'
import { moveToPool, refundFromPool, splitPools } from '../../../../../src/store/engine/rules/pool-rules.js'

const NOW_MS = 1_800_000_000_000
const WINDOW_MS = 60_000

function addCall(holders: HolderEntry[], info: string, permits: number, expiresAtMs: number, receipt?: string): void {
  const claim = { id: 's.1', mode: 'counted', permits, limit: 1e9, ttlMs: WINDOW_MS, priority: 0, info } as const
  const holder = { claim, fencingToken: 1, sinceMs: expiresAtMs - WINDOW_MS, expiresAtMs }
  holders.push(holder)
  moveToPool(holders, holder, { name: 'a', id: claim.id, stepMs: 600, remainingMs: 0, info, othersInfo: '["*"]', receipt })
}

/** Spreads the calls of several processes over one window. Call `i` has `i + 1` permits, and the first three are still running. */
function fill(count: number, processCount = 10): HolderEntry[] {
  const holders: HolderEntry[] = []
  for (let i = 0; i < count; i++)
    addCall(holders, `["web",${i % processCount}]`, i + 1, NOW_MS + 0.5 + (i * WINDOW_MS) / count, i < 3 ? `r${i}` : undefined)
  return holders
}

const sumPermits = (holders: readonly HolderEntry[]) => holders.reduce((sum, { claim }) => sum + claim.permits, 0)

test('a version without pools sees one holder with their sum and their last expiry', () => {
  expect(packPools(fill(400))).toMatchObject([{ claim: { permits: 80_200 }, expiresAtMs: NOW_MS + 59_851 }])
})

test('keeps every share, and makes it expire with its pool', () => {
  const holders = fill(400)
  const decoded = unpackPools(packPools(holders))
  splitPools(decoded)
  const unpacked = new Map(decoded.map((holder) => [holder.claim.id, holder]))
  expect(unpacked.size).toBe(holders.length)
  for (const { claim, shares, fencingToken, expiresAtMs } of holders) {
    const isInStep = (atMs: number) => atMs >= expiresAtMs && atMs < expiresAtMs + 600
    expect(unpacked.get(claim.id)).toMatchObject({ claim, shares, fencingToken, expiresAtMs: expect.toSatisfy(isInStep) })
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

test.each([2, 20])('with %i processes, a request decodes one holder for each pool, and splits only the pools that it changes', (count) => {
  const shares = fill(100 * count, count)
  const holders = unpackPools(packPools(shares))
  expect([shares.length, holders.length]).toEqual([100 * count, 100])
  addCall(holders, '["web",0]', 7, NOW_MS + WINDOW_MS - 1)
  refundFromPool(holders, 'r1', 1)
  expect(holders).toHaveLength(98 + 2 * count)
  expect(sumPermits(unpackPools(packPools(holders)))).toBe(sumPermits(shares) + 6)
})

test('a slot whose shares have expired passes to another process, although the remaining pools were stored with its info', () => {
  const [, ...remaining] = unpackPools(packPools(fill(2)))
  addCall(remaining, '["new"]', 7, NOW_MS + 1_000)
  const holders = unpackPools(packPools(remaining))
  splitPools(holders)
  expect(holders.map(({ claim }) => `${claim.id.at(-1)} ${claim.info} ${claim.permits}`)).toEqual(['a ["new"] 7', 'b ["web",1] 2'])
})
