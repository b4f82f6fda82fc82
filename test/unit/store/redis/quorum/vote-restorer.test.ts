import { expect, onTestFinished, test, vi } from 'vitest'
import type { QuorumNode } from '../../../../../src/store/redis/quorum/quorum-node.js'
import { VoteCopier } from '../../../../../src/store/redis/quorum/vote-copier.js'
import { VoteRestorer } from '../../../../../src/store/redis/quorum/vote-restorer.js'
import { FakeClock } from '../../../../../src/testing/fake-clock.js'
import { sleep } from '../../../../../src/util/async/timeout.js'

const LOCK = { name: 'k', id: 's.1', attempt: undefined, isLastChance: false, isVerification: false }
const RESTORED_LOCK = { ...LOCK, isLastChance: true }
const HELD = { status: 'held', validUntilMs: 30_000 } as const
/** The replies to a renewal whose lock the last node lacks. */
const MISSED = [HELD, HELD, { status: 'lost' }] as const

/** Returns a restorer for three nodes. Each copy takes 50 ms. */
function open() {
  const clock = new FakeClock(0)
  const copy = vi.spyOn(VoteCopier.prototype, 'copy').mockImplementation(() => sleep(clock, 50))
  onTestFinished(() => copy.mockRestore())
  const nodes = Array.from({ length: 3 }, () => ({ isFailing: false }) as QuorumNode)
  const restorer = new VoteRestorer({ nodes, clock, queryHolders: vi.fn(), cancel: vi.fn() })
  return { clock, restorer, getCopiedIndexes: () => copy.mock.calls.map(([{ index }]) => index) }
}

test('a vote is copied only after two consecutive renewals have missed it', () => {
  const { restorer, getCopiedIndexes } = open()
  restorer.onRenewed(LOCK, 2, MISSED, 0)
  expect(getCopiedIndexes()).toEqual([])
  restorer.onRenewed(LOCK, 2, MISSED, 0)
  expect(getCopiedIndexes()).toEqual([2])
})

test.each([
  ['has yet to reply', undefined, []],
  ['has a shorter lease', { ...HELD, validUntilMs: 10_000 }, [2]],
])('a node that %s gets a copy only if it is known to need one', (_, reply, indexes) => {
  const { restorer, getCopiedIndexes } = open()
  restorer.onRenewed(LOCK, 1, [HELD, HELD, reply], 0)
  expect(getCopiedIndexes()).toEqual(indexes)
})

test('a reply that arrives after close() starts no copy', () => {
  const { restorer, getCopiedIndexes } = open()
  restorer.close()
  restorer.onRenewed(RESTORED_LOCK, 2, MISSED, 0)
  expect(getCopiedIndexes()).toEqual([])
})

test.each([
  [200, 80],
  [60, 60],
])('drain(%i) waits %i ms for a late reply and the copy that it starts', async (limitMs, waitMs) => {
  const { clock, restorer } = open()
  void restorer.track(sleep(clock, 30).then(() => restorer.onRenewed(RESTORED_LOCK, 2, MISSED, 30)))
  const drained = restorer.drain(limitMs)?.then(() => clock.now())
  await clock.advance(1_000)
  expect(await drained).toBe(waitMs)
})
