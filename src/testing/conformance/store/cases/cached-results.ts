/** Outcomes of `once`: claims that wanted to run the same get one in place of the lock. */

import assert from 'node:assert/strict'
import type { StoreCase, StoreFixture } from '../fixture.js'
import type { StoreHarness } from '../harness.js'
import type { SentClaim, TestSession, WaitingReply } from '../session.js'

/** A claim that accepts an outcome in place of the lock, with an info like that of a locksmith. */
export const ACCEPT_CACHED_RESULT = { acceptCachedResult: true, info: '["host",1]' } as const
const LONG_MS = 60_000

export function needsCachedResults(harness: StoreHarness): string | undefined {
  return harness.cachesResults ? undefined : 'the harness does not say that the store knows outcomes'
}

/** Sends the claim again at each message, like a waiter, until the reply is an outcome. */
export async function waitForCachedResult(lab: StoreFixture, session: TestSession, claimed: SentClaim<WaitingReply>): Promise<string> {
  const { id } = claimed
  const news = () => [...session.grants.map((heard) => heard.id), ...session.changedIds].filter((told) => told === id).length
  for (let heard = 0; ; ) {
    heard = await lab.waitFor(`news for ${id}`, () => (news() > heard ? news() : undefined))
    const reply = await session.resend(claimed)
    if (reply.status === 'known') return reply.outcome
    // Not every hint leads to something.
    assert.equal(reply.status, 'waiting', `the claim ${id}, which wants the outcome`)
  }
}

/** The outcome that a new claim gets. Undefined: it gets the lock, which is released again. */
export async function readCachedResult(session: TestSession, name: string): Promise<string | undefined> {
  const { id, reply } = await session.claim(name, { ...ACCEPT_CACHED_RESULT, queue: false })
  if (reply.status === 'known') return reply.outcome
  assert.equal(reply.status, 'granted')
  await session.store.release(name, id)
  return undefined
}

const cases: Omit<StoreCase, 'skip'>[] = [
  {
    name: 'whoever waits when a section ends hears what came of it, and waits no more',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const { id } = await here.claimGranted('work', ACCEPT_CACHED_RESULT)
      const waiters = [await there.claimQueued('work', ACCEPT_CACHED_RESULT), await there.claimQueued('work', ACCEPT_CACHED_RESULT)]
      const own = await here.claimQueued('work', ACCEPT_CACHED_RESULT)
      const text = 'r{"a b":"\u{1F512} %","c":"\\n"}\n 1'
      assert.deepEqual(await lab.store.release('work', id, { outcome: { text, keepMs: 0 } }), { status: 'released' })
      for (const waiter of waiters) assert.equal(await waitForCachedResult(lab, there, waiter), text)
      assert.equal(await waitForCachedResult(lab, here, own), text)
      await lab.assertFree('work')
    },
  },
  {
    name: 'an outcome that is not kept is told to nobody who comes later',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const { id } = await here.claimGranted('work', ACCEPT_CACHED_RESULT)
      await lab.store.release('work', id, { outcome: { text: 'done', keepMs: 0 } })
      assert.equal(await readCachedResult(there, 'work'), undefined)
      assert.equal(await readCachedResult(here, 'work'), undefined)
    },
  },
  {
    name: 'an outcome that is kept is told to whoever comes in time, and then no more',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const { id } = await here.claimGranted('work', ACCEPT_CACHED_RESULT)
      const keepMs = lab.scaleLeaseMs(150)
      const beforeMs = lab.now()
      await lab.store.release('work', id, { outcome: { text: 'done', keepMs } })
      await lab.runBefore(beforeMs + keepMs, async () => {
        assert.equal(await readCachedResult(there, 'work'), 'done')
        assert.equal((await here.claim('work', ACCEPT_CACHED_RESULT)).reply.status, 'known', 'to who would wait, too')
      })
      assert.deepEqual(await lab.peer.query({ name: 'work' }), { held: [], pending: [] })
      await lab.pollUntil('the end of the outcome', async () => (await readCachedResult(there, 'work')) === undefined)
      // The server's clock may be 1 % fast, and counts whole milliseconds.
      assert.ok(lab.now() >= beforeMs + keepMs * 0.99 - 2, 'not before')
    },
  },
  {
    name: 'a waiter that was granted the lock meanwhile gives it back, and the next in the queue goes on',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const { id } = await here.claimGranted('work', ACCEPT_CACHED_RESULT)
      const first = await there.claimQueued('work', ACCEPT_CACHED_RESULT)
      const next = await here.claimQueued('work')
      await lab.runBefore(lab.now() + lab.store.claimWindowMs, async () => {
        await lab.store.release('work', id, { outcome: { text: 'done', keepMs: 0 } })
        assert.equal(await waitForCachedResult(lab, there, first), 'done')
        const { held, pending } = await lab.peer.query({ name: 'work' })
        assert.deepEqual([held.map((one) => one.id), pending], [[next.id], []])
      })
      await here.acceptGrant(next)
      assert.deepEqual(await lab.peer.release('work', first.id), { status: 'absent' })
    },
  },
  {
    name: 'who wants the lock gets it, and those behind hear of the outcome all the same',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const { id } = await here.claimGranted('work', ACCEPT_CACHED_RESULT)
      const plain = await here.claimQueued('work')
      const behind = await there.claimQueued('work', ACCEPT_CACHED_RESULT)
      await lab.store.release('work', id, { outcome: { text: 'done', keepMs: LONG_MS } })
      await here.acceptGrant(plain)
      assert.equal(await waitForCachedResult(lab, there, behind), 'done')
      assert.equal((await here.resend(plain)).status, 'granted', 'its holder is told no outcome')
      assert.deepEqual(await lab.getWaiters('work'), [])
      await lab.store.release('work', plain.id)
      await lab.assertFree('work')
    },
  },
  {
    name: 'an outcome is told to nobody if the lock was lost before',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const outcome = { text: 'late', keepMs: LONG_MS }
      const late = await here.claimGranted('work', ACCEPT_CACHED_RESULT)
      const next = await there.claimQueued('work', ACCEPT_CACHED_RESULT)
      await lab.peer.forceRelease('work')
      assert.equal((await there.acceptGrant(next)).fencingToken > late.reply.fencingToken, true)
      const waiter = await here.claimQueued('work', ACCEPT_CACHED_RESULT)
      for (const id of [late.id, waiter.id, 'stranger.1']) {
        assert.deepEqual(await lab.store.release('work', id, { outcome }), { status: 'absent' })
      }
      assert.equal((await here.resend(waiter)).status, 'waiting')
      await lab.peer.release('work', next.id)
      await here.acceptGrant(waiter)
      await lab.store.release('work', waiter.id)
      assert.equal(await readCachedResult(there, 'work'), undefined)
    },
  },
  {
    name: 'who was too slow for its turn hears what came of the last section that ended while it waited',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const first = await here.claimGranted('work', ACCEPT_CACHED_RESULT)
      const slow = await there.claimQueued('work', ACCEPT_CACHED_RESULT)
      await lab.store.release('work', first.id, { outcome: { text: 'first', keepMs: 0 } })
      await lab.advance(lab.store.claimWindowMs + 20)
      const second = await here.claimGranted('work', ACCEPT_CACHED_RESULT)
      await lab.store.release('work', second.id, { outcome: { text: 'second', keepMs: 0 } })
      assert.deepEqual(await there.resend(slow), { status: 'known', outcome: 'second' })
      await lab.assertFree('work')
    },
  },
  {
    name: 'a request that is sent again hears the same again, and holds nothing',
    async run(lab) {
      const session = await lab.openSession()
      const holder = await session.claimGranted('work', ACCEPT_CACHED_RESULT)
      assert.equal((await session.resend(holder)).status, 'granted', 'a holder finds its own grant')
      const waiter = await session.claimQueued('work', ACCEPT_CACHED_RESULT)
      await lab.store.release('work', holder.id, { outcome: { text: 'done', keepMs: 0 } })
      for (let i = 0; i < 3; i++) assert.deepEqual(await session.resend(waiter), { status: 'known', outcome: 'done' })
      assert.deepEqual(await lab.store.release('work', waiter.id), { status: 'absent' })
      await lab.assertFree('work')
    },
  },
  {
    name: 'a name that stays taken for a while has an outcome at once',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const { id } = await here.claimGranted('work', ACCEPT_CACHED_RESULT)
      await lab.store.release('work', id, { keepMs: LONG_MS, outcome: { text: 'done', keepMs: LONG_MS } })
      assert.equal(await readCachedResult(there, 'work'), 'done')
      await lab.assertHeld('work')
    },
  },
  {
    name: 'the last outcome is the one that is told',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      for (const text of ['first', '', 'last']) {
        const { id } = await here.claimGranted('work')
        await lab.store.release('work', id, { outcome: { text, keepMs: LONG_MS } })
        assert.equal(await readCachedResult(there, 'work'), text)
      }
    },
  },
  {
    name: 'what is forgotten is told only to those who waited for it',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      assert.equal(await lab.store.forget?.('work'), false, 'there is nothing to forget')
      const { id } = await here.claimGranted('work', ACCEPT_CACHED_RESULT)
      const waiter = await there.claimQueued('work', ACCEPT_CACHED_RESULT)
      await lab.store.release('work', id, { outcome: { text: 'done', keepMs: LONG_MS } })
      assert.equal(await lab.peer.forget?.('work'), true)
      assert.equal(await lab.store.forget?.('work'), false, 'it was forgotten before')
      assert.equal(await waitForCachedResult(lab, there, waiter), 'done')
      assert.equal(await readCachedResult(here, 'work'), undefined)
    },
  },
  {
    name: 'only the outcome that is meant is forgotten',
    async run(lab) {
      // Stores whose method has one parameter are never asked for this.
      if (![lab.store, lab.peer].every(({ forget }) => forget !== undefined && forget.length >= 2)) return
      const session = await lab.openSession()
      for (const text of ['', 'first', 'r{"a b":"\u{1F512}"}\n ']) {
        const { id } = await session.claimGranted('work')
        await lab.store.release('work', id, { outcome: { text, keepMs: LONG_MS } })
        assert.equal(await lab.peer.forget?.('work', `${text} `), false, 'another is meant')
        assert.equal(await readCachedResult(session, 'work'), text)
        assert.equal(await lab.peer.forget?.('work', text), true)
        assert.equal(await lab.store.forget?.('work', text), false, 'it was forgotten before')
        assert.equal(await readCachedResult(session, 'work'), undefined)
      }
    },
  },
]

export const cachedResultCases: StoreCase[] = cases.map((one) => ({ ...one, skip: needsCachedResults }))
