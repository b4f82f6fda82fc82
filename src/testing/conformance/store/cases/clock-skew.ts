/** Conformance cases for a server whose wall clock is wrong, by hours or by years, and is then corrected. */

import assert from 'node:assert/strict'
import { assertNotRefused, needs, skipUnless } from '../fixture.js'
import { ACCEPT_CACHED_RESULT, readCachedResult, waitForCachedResult } from './cached-results.js'

const HOUR_MS = 3_600_000
const YEAR_MS = 365 * 24 * HOUR_MS
/**
 * Clock offsets, each followed by a correction: an hour behind; ten years behind and 1970, as on a machine that boots without a clock
 * battery; then an hour, years and centuries ahead.
 */
const CLOCK_OFFSETS_MS = [-HOUR_MS, -10 * YEAR_MS, -56 * YEAR_MS, HOUR_MS, 4 * YEAR_MS, 300 * YEAR_MS].flatMap((aheadMs) => [aheadMs, 0])
const SETBACKS = [
  { beforeMs: 0, afterMs: -HOUR_MS },
  { beforeMs: 24 * HOUR_MS, afterMs: 0 },
]

export const clockSkewCases = skipUnless('setClock', [
  {
    name: 'grants locks with increasing tokens across clock changes',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      let lastToken = 0
      for (const aheadMs of [0, ...CLOCK_OFFSETS_MS]) {
        await fixture.setClock(aheadMs)
        // Acquire a free lock, then from the queue, then a free lock again.
        const first = await assertNotRefused(() => local.claimGranted('work'))
        const next = await remote.claimQueued('work')
        await fixture.store.release('work', first.id)
        const { fencingToken } = await remote.acceptGrant(next)
        await fixture.peer.release('work', next.id)
        const third = await local.claimGranted('work')
        await fixture.store.release('work', third.id)
        for (const token of [first.reply.fencingToken, fencingToken, third.reply.fencingToken]) {
          assert.ok(token > lastToken, `token ${token} must be larger than ${lastToken} with the clock ${aheadMs} ms ahead`)
          assert.ok(Number.isSafeInteger(token), `token ${token} must be a safe integer`)
          lastToken = token
        }
      }
    },
  },
  {
    name: 'expires a lease on time when the clock is set back',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      for (const { beforeMs, afterMs } of SETBACKS) {
        await fixture.setClock(beforeMs)
        await local.claimGranted('work', { ttlMs: 300 })
        await fixture.setClock(afterMs)
        const { id } = await fixture.pollUntil('the lease to expire', async () => {
          const claim = await remote.claim('work', { queue: false })
          return claim.reply.status === 'granted' && claim
        })
        await fixture.peer.release('work', id)
      }
    },
  },
  {
    name: 'expires a cached result on time when the clock is set back',
    skip: needs('cachesResults'),
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      for (const { beforeMs, afterMs } of SETBACKS) {
        await fixture.setClock(beforeMs)
        const { id } = await local.claimGranted('work', ACCEPT_CACHED_RESULT)
        await fixture.store.release('work', id, { outcome: { text: 'done', keepMs: 300 } })
        await fixture.setClock(afterMs)
        await fixture.pollUntil('the result to expire', async () => (await readCachedResult(remote, 'work')) === undefined)
      }
    },
  },
  {
    name: 'does not deliver an earlier result to a claim that queues after the clock is set back',
    skip: needs('cachesResults'),
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const first = await local.claimGranted('work', ACCEPT_CACHED_RESULT)
      const earlyWaiter = await remote.claimQueued('work', ACCEPT_CACHED_RESULT)
      await fixture.store.release('work', first.id, { outcome: { text: 'old', keepMs: 0 } })
      assert.equal(await waitForCachedResult(fixture, remote, earlyWaiter), 'old')
      await fixture.setClock(-HOUR_MS)
      const second = await local.claimGranted('work', ACCEPT_CACHED_RESULT)
      const waiter = await remote.claimQueued('work', ACCEPT_CACHED_RESULT)
      assert.equal((await remote.resend(waiter)).status, 'waiting')
      await fixture.store.release('work', second.id, { outcome: { text: 'new', keepMs: 0 } })
      assert.equal(await waitForCachedResult(fixture, remote, waiter), 'new')
    },
  },
])
