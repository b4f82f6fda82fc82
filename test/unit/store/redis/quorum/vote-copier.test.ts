import { expect, test, vi } from 'vitest'
import type { QuorumNode } from '../../../../../src/store/redis/quorum/quorum-node.js'
import { VoteCopier } from '../../../../../src/store/redis/quorum/vote-copier.js'
import type { HolderRecord, StoreSnapshot } from '../../../../../src/store/store.js'
import { FakeClock } from '../../../../../src/testing/fake-clock.js'

const HOLDER = { id: 's.1', mode: 'exclusive', fencingToken: 7_000, info: '', expiresInMs: 30_000 } as HolderRecord
const OTHER = { ...HOLDER, id: 's.2' }

/** Returns a copier whose node grants the vote. The majority lists the lock before the write, and has `later` after it. */
function open(later: Partial<StoreSnapshot>) {
  const request = vi.fn(async () => [{ status: 'granted' }, { status: 'held' }])
  const queryHolders = vi.fn(async () => ({ held: [], pending: [], ...(request.mock.calls.length === 0 ? { held: [HOLDER] } : later) }))
  const cancel = vi.fn()
  const copier = new VoteCopier({ nodes: [{ request } as unknown as QuorumNode], clock: new FakeClock(0), queryHolders, cancel })
  const lock = { name: 'k', id: HOLDER.id, attempt: undefined, isLastChance: true, isVerification: false }
  return { copier, vote: { index: 0, lock, untilMs: 30_000 }, request, queryHolders, cancel }
}

test.each([
  ['is canceled if the lock was released meanwhile', {}, true],
  ['is canceled if only another holder is uncertain', { uncertain: [OTHER] }, true],
  ['stays if too few servers respond to tell whether the lock is held', { uncertain: [OTHER, HOLDER] }, false],
  ['stays if the lock is still held', { held: [HOLDER] }, false],
])('a copied vote %s', async (_, later, isCanceled) => {
  const { copier, vote, request, cancel } = open(later)
  await copier.copy(vote, () => true)
  expect(request).toHaveBeenCalledOnce()
  expect(cancel.mock.calls).toEqual(isCanceled ? [[vote]] : [])
})

test('a copy sends no further request if its own store has ended the lock during the write', async () => {
  const { copier, vote, request, queryHolders, cancel } = open({})
  await copier.copy(vote, () => request.mock.calls.length === 0)
  expect([request, queryHolders, cancel].map(({ mock }) => mock.calls.length)).toEqual([1, 1, 0])
})
