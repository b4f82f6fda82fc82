/** Conformance cases for the cached results of `once`: a claim with `acceptCachedResult` receives a result instead of the lock. */

import assert from 'node:assert/strict'
import { supportsConditionalForget } from '../../../../store/capabilities.js'
import { type StoreFixture, skipUnless } from '../fixture.js'
import type { SentClaim, TestSession, WaitingReply } from '../session.js'

/** A claim that accepts a cached result, with an `info` in the format that a `Locksmith` sends. */
export const ACCEPT_CACHED_RESULT = { acceptCachedResult: true, info: '["host",1]' } as const
const LONG_KEEP_MS = 60_000

/** Resends the claim after each notification, as a waiter does, until the reply is a cached result. */
export async function waitForCachedResult(fixture: StoreFixture, session: TestSession, claim: SentClaim<WaitingReply>): Promise<string> {
  const { id } = claim
  const countNotifications = () =>
    [...session.grants.map((pushed) => pushed.id), ...session.changedIds].filter((notifiedId) => notifiedId === id).length
  for (let handled = 0; ; ) {
    handled = await fixture.waitFor(`a notification for ${id}`, () => (countNotifications() > handled ? countNotifications() : undefined))
    const reply = await session.resend(claim)
    if (reply.status === 'known') return reply.outcome
    // A hint may be spurious.
    assert.equal(reply.status, 'waiting', `claim ${id} must receive the result or stay queued, but is ${reply.status}`)
  }
}

/** Returns the cached result that a new claim receives. If the claim is granted instead, releases it and returns `undefined`. */
export async function readCachedResult(session: TestSession, name: string): Promise<string | undefined> {
  const { id, reply } = await session.claim(name, { ...ACCEPT_CACHED_RESULT, queue: false })
  if (reply.status === 'known') return reply.outcome
  assert.equal(reply.status, 'granted')
  await session.store.release(name, id)
  return undefined
}

export const cachedResultCases = skipUnless('cachesResults', [
  {
    name: 'delivers the result to all waiters on release and dequeues them',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const { id } = await local.claimGranted('work', ACCEPT_CACHED_RESULT)
      const waiters = [await remote.claimQueued('work', ACCEPT_CACHED_RESULT), await remote.claimQueued('work', ACCEPT_CACHED_RESULT)]
      const own = await local.claimQueued('work', ACCEPT_CACHED_RESULT)
      const text = 'r{"a b":"\u{1F512} %","c":"\\n"}\n 1'
      assert.deepEqual(await fixture.store.release('work', id, { outcome: { text, keepMs: 0 } }), { status: 'released' })
      for (const waiter of waiters) assert.equal(await waitForCachedResult(fixture, remote, waiter), text)
      assert.equal(await waitForCachedResult(fixture, local, own), text)
      await fixture.assertFree('work')
    },
  },
  {
    name: 'does not return a result with keepMs 0 to later claims',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const { id } = await local.claimGranted('work', ACCEPT_CACHED_RESULT)
      await fixture.store.release('work', id, { outcome: { text: 'done', keepMs: 0 } })
      assert.equal(await readCachedResult(remote, 'work'), undefined)
      assert.equal(await readCachedResult(local, 'work'), undefined)
    },
  },
  {
    name: 'returns a result to new claims until keepMs elapses',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const { id } = await local.claimGranted('work', ACCEPT_CACHED_RESULT)
      const keepMs = fixture.scaleLeaseMs(150)
      const beforeMs = fixture.now()
      await fixture.store.release('work', id, { outcome: { text: 'done', keepMs } })
      await fixture.runBefore(beforeMs + keepMs, async () => {
        assert.equal(await readCachedResult(remote, 'work'), 'done')
        assert.equal((await local.claim('work', ACCEPT_CACHED_RESULT)).reply.status, 'known', 'the claim must not be queued')
      })
      assert.deepEqual(await fixture.peer.query({ name: 'work' }), { held: [], pending: [] })
      await fixture.pollUntil('the result to expire', async () => (await readCachedResult(remote, 'work')) === undefined)
      // The server's clock may run 1% fast, and has millisecond resolution.
      assert.ok(fixture.now() >= beforeMs + keepMs * 0.99 - 2, 'the result must not expire before keepMs elapses')
    },
  },
  {
    name: 'releases the grant of a waiter that receives the result, and grants the next waiter',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const { id } = await local.claimGranted('work', ACCEPT_CACHED_RESULT)
      const first = await remote.claimQueued('work', ACCEPT_CACHED_RESULT)
      const next = await local.claimQueued('work')
      await fixture.runBefore(fixture.now() + fixture.store.claimWindowMs, async () => {
        await fixture.store.release('work', id, { outcome: { text: 'done', keepMs: 0 } })
        assert.equal(await waitForCachedResult(fixture, remote, first), 'done')
        const { held, pending } = await fixture.peer.query({ name: 'work' })
        assert.deepEqual([held.map((record) => record.id), pending], [[next.id], []])
      })
      await local.acceptGrant(next)
      assert.deepEqual(await fixture.peer.release('work', first.id), { status: 'absent' })
    },
  },
  {
    name: 'grants the lock to a waiter that accepts no result, and delivers the result to the waiters behind it',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const { id } = await local.claimGranted('work', ACCEPT_CACHED_RESULT)
      const plain = await local.claimQueued('work')
      const behind = await remote.claimQueued('work', ACCEPT_CACHED_RESULT)
      await fixture.store.release('work', id, { outcome: { text: 'done', keepMs: LONG_KEEP_MS } })
      await local.acceptGrant(plain)
      assert.equal(await waitForCachedResult(fixture, remote, behind), 'done')
      assert.equal((await local.resend(plain)).status, 'granted', 'the holder must keep its grant')
      assert.deepEqual(await fixture.getWaiters('work'), [])
      await fixture.store.release('work', plain.id)
      await fixture.assertFree('work')
    },
  },
  {
    name: 'discards the result of a claim that does not hold the lock',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const outcome = { text: 'late', keepMs: LONG_KEEP_MS }
      const late = await local.claimGranted('work', ACCEPT_CACHED_RESULT)
      const next = await remote.claimQueued('work', ACCEPT_CACHED_RESULT)
      await fixture.peer.forceRelease('work')
      assert.equal((await remote.acceptGrant(next)).fencingToken > late.reply.fencingToken, true)
      const waiter = await local.claimQueued('work', ACCEPT_CACHED_RESULT)
      for (const id of [late.id, waiter.id, 'stranger.1']) {
        assert.deepEqual(await fixture.store.release('work', id, { outcome }), { status: 'absent' })
      }
      assert.equal((await local.resend(waiter)).status, 'waiting')
      await fixture.peer.release('work', next.id)
      await local.acceptGrant(waiter)
      await fixture.store.release('work', waiter.id)
      assert.equal(await readCachedResult(remote, 'work'), undefined)
    },
  },
  {
    name: 'returns the latest result to a waiter that missed its claim window',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const first = await local.claimGranted('work', ACCEPT_CACHED_RESULT)
      const slow = await remote.claimQueued('work', ACCEPT_CACHED_RESULT)
      await fixture.ageWaiters()
      await fixture.store.release('work', first.id, { outcome: { text: 'first', keepMs: 0 } })
      await fixture.outlast(fixture.store.claimWindowMs)
      const second = await local.claimGranted('work', ACCEPT_CACHED_RESULT)
      await fixture.store.release('work', second.id, { outcome: { text: 'second', keepMs: 0 } })
      assert.deepEqual(await remote.resend(slow), { status: 'known', outcome: 'second' })
      await fixture.assertFree('work')
    },
  },
  {
    name: 'returns the same result to a resent request without granting the lock',
    async run(fixture) {
      const session = await fixture.openSession()
      const holder = await session.claimGranted('work', ACCEPT_CACHED_RESULT)
      assert.equal((await session.resend(holder)).status, 'granted', 'the holder must keep its grant')
      const waiter = await session.claimQueued('work', ACCEPT_CACHED_RESULT)
      await fixture.store.release('work', holder.id, { outcome: { text: 'done', keepMs: 0 } })
      for (let i = 0; i < 3; i++) assert.deepEqual(await session.resend(waiter), { status: 'known', outcome: 'done' })
      assert.deepEqual(await fixture.store.release('work', waiter.id), { status: 'absent' })
      await fixture.assertFree('work')
    },
  },
  {
    name: 'returns the result immediately even if the release keeps the lock held',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const { id } = await local.claimGranted('work', ACCEPT_CACHED_RESULT)
      await fixture.store.release('work', id, { keepMs: LONG_KEEP_MS, outcome: { text: 'done', keepMs: LONG_KEEP_MS } })
      assert.equal(await readCachedResult(remote, 'work'), 'done')
      await fixture.assertHeld('work')
    },
  },
  {
    name: 'replaces an earlier result with the latest one',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      for (const text of ['first', '', 'last']) {
        const { id } = await local.claimGranted('work')
        await fixture.store.release('work', id, { outcome: { text, keepMs: LONG_KEEP_MS } })
        assert.equal(await readCachedResult(remote, 'work'), text)
      }
    },
  },
  {
    name: 'forget removes the result for new claims but not for existing waiters',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      assert.equal(await fixture.store.forget?.('work'), false, 'forget must return false if there is no result')
      const { id } = await local.claimGranted('work', ACCEPT_CACHED_RESULT)
      const waiter = await remote.claimQueued('work', ACCEPT_CACHED_RESULT)
      await fixture.store.release('work', id, { outcome: { text: 'done', keepMs: LONG_KEEP_MS } })
      assert.equal(await fixture.peer.forget?.('work'), true)
      assert.equal(await fixture.store.forget?.('work'), false, 'a second forget must return false')
      assert.equal(await waitForCachedResult(fixture, remote, waiter), 'done')
      assert.equal(await readCachedResult(local, 'work'), undefined)
    },
  },
  {
    name: 'forget with a value removes the result only if it matches',
    async run(fixture) {
      if (![fixture.store, fixture.peer].every(supportsConditionalForget)) return
      const session = await fixture.openSession()
      for (const text of ['', 'first', 'r{"a b":"\u{1F512}"}\n ']) {
        const { id } = await session.claimGranted('work')
        await fixture.store.release('work', id, { outcome: { text, keepMs: LONG_KEEP_MS } })
        assert.equal(await fixture.peer.forget?.('work', `${text} `), false, 'forget must return false for a different value')
        assert.equal(await readCachedResult(session, 'work'), text)
        assert.equal(await fixture.peer.forget?.('work', text), true)
        assert.equal(await fixture.store.forget?.('work', text), false, 'a second forget must return false')
        assert.equal(await readCachedResult(session, 'work'), undefined)
      }
    },
  },
])
