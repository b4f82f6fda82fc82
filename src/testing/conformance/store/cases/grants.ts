/** Pushed grants: who gets them, how long they last, and what happens if nobody confirms one. */

import assert from 'node:assert/strict'
import { needsPushedGrants, READER, type StoreCase, type StoreFixture } from '../fixture.js'
import { LONG_LEASE_MS } from '../session.js'

async function ids(lab: StoreFixture, name: string): Promise<string[]> {
  return (await lab.getHolders(name)).map((one) => one.id)
}

export const grantCases: StoreCase[] = [
  {
    name: 'a release grants to the next and tells it, whoever released and wherever it waits',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const first = await here.claimGranted('wake')
      const second = await there.claimQueued('wake')
      const third = await here.claimQueued('wake')
      await lab.store.release('wake', first.id)
      const { grant, atMs } = await there.waitForGrant(second.id)
      assert.ok(Number.isSafeInteger(grant.fencingToken) && grant.fencingToken > first.reply.fencingToken)
      assert.ok(grant.validUntilMs > atMs, 'there is time left to confirm it')
      await lab.runBefore(grant.validUntilMs, async () => assert.deepEqual(await ids(lab, 'wake'), [second.id]))
      await lab.peer.release('wake', second.id)
      await here.waitForGrant(third.id)
      // It may be over by now, and then nobody has looked at the name since.
      await lab.store.release('wake', third.id)
    },
  },
  {
    name: 'only whoever was granted is told, and once',
    async run(lab) {
      const sessions = [await lab.openSession(), await lab.openSession(lab.peer), await lab.openSession()]
      const first = await sessions[0]!.claimGranted('told')
      const next = await sessions[1]!.claimQueued('told')
      const last = await sessions[2]!.claimQueued('told')
      await lab.store.release('told', first.id)
      await sessions[1]!.acceptGrant(next)
      const heard = await Promise.all(sessions.map((session) => session.getNotifiedIds([next, last])))
      assert.deepEqual(heard, [[], [next.id], []])
    },
  },
  {
    name: 'a session that listens no more is told nothing',
    async run(lab) {
      const [holder, gone] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const { id } = await holder.claimGranted('gone')
      await gone.claimQueued('gone')
      await gone.unsubscribe()
      await lab.store.release('gone', id)
      const heard = gone.grants.length
      // Others have received their messages, so this session would have too.
      await holder.drainNotifications()
      assert.deepEqual([heard, gone.grants.length], [0, 0])
      // The grant may still stand, or have ended without being noticed.
      await lab.store.forceRelease('gone')
    },
  },
  {
    name: 'a pushed grant stands for a claim window, which its holder is told truly',
    skip: needsPushedGrants,
    async run(lab) {
      const session = await lab.openSession()
      const { id } = await session.claimGranted('window')
      const next = await session.claimQueued('window')
      await lab.store.release('window', id)
      const { grant, atMs } = await session.waitForPushedGrant(next.id)
      assert.ok(grant.validUntilMs <= atMs + lab.store.claimWindowMs, 'no longer than the claim window')
      // And it ends then, not with the lease that was asked for.
      await lab.assertHeldUntil('window', grant.validUntilMs, atMs + lab.store.claimWindowMs + 2_000)
      assert.equal((await lab.store.renew('window', next.id, LONG_LEASE_MS)).status, 'lost')
    },
  },
  {
    name: 'a pushed grant that nobody confirms goes on to the next',
    skip: needsPushedGrants,
    async run(lab) {
      const session = await lab.openSession()
      const { id } = await session.claimGranted('window')
      const silent = await session.claimQueued('window')
      const next = await session.claimQueued('window')
      await lab.store.release('window', id)
      await session.waitForPushedGrant(silent.id)
      await session.pollUntilGranted(next)
      assert.deepEqual(await ids(lab, 'window'), [next.id])
    },
  },
  {
    name: 'a pushed grant never stands longer than the lease that was asked for',
    async run(lab) {
      const session = await lab.openSession()
      const ttlMs = Math.ceil(lab.store.claimWindowMs / 4)
      const { id } = await session.claimGranted('brief')
      const next = await session.claimQueued('brief', { ttlMs })
      await lab.store.release('brief', id)
      const { grant, atMs } = await session.waitForGrant(next.id)
      assert.ok(grant.validUntilMs <= atMs + ttlMs)
      for (const { expiresInMs } of await lab.getHolders('brief')) assert.ok(expiresInMs <= ttlMs, `${expiresInMs} ms`)
      // It may be over by now, and then nobody has looked at the name since.
      await lab.store.release('brief', next.id)
    },
  },
  {
    name: 'a renewal makes a pushed grant a whole lease',
    async run(lab) {
      const session = await lab.openSession()
      const { id } = await session.claimGranted('confirm')
      const next = await session.claimQueued('confirm')
      await lab.store.release('confirm', id)
      await session.acceptGrant(next)
      await lab.advance(lab.store.claimWindowMs + 20)
      await lab.assertHeld('confirm')
      assert.deepEqual(await ids(lab, 'confirm'), [next.id])
    },
  },
  {
    name: 'asking again makes a pushed grant a whole lease, with the same token',
    async run(lab) {
      const session = await lab.openSession()
      const { id } = await session.claimGranted('confirm')
      const next = await session.claimQueued('confirm')
      await lab.store.release('confirm', id)
      const { grant } = await session.waitForGrant(next.id)
      const reply = await lab.runBefore(grant.validUntilMs, () => session.resend(next))
      assert.ok(reply.status === 'granted' && reply.fencingToken === grant.fencingToken, 'the same grant')
      assert.ok(reply.status === 'granted' && reply.validUntilMs > grant.validUntilMs, 'for the whole lease')
      await lab.advance(lab.store.claimWindowMs + 20)
      assert.deepEqual(await ids(lab, 'confirm'), [next.id])
    },
  },
  {
    name: 'a waiter whose wake-up never arrived finds its grant by asking again',
    async run(lab) {
      const [holder, deaf] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const { id } = await holder.claimGranted('deaf')
      const waiter = await deaf.claimQueued('deaf')
      await deaf.unsubscribe()
      await lab.store.release('deaf', id)
      await deaf.pollUntilGranted(waiter)
      assert.deepEqual(await ids(lab, 'deaf'), [waiter.id])
    },
  },
  {
    name: 'a waiter whose session is gone holds up the others for a while at most',
    async run(lab) {
      const [holder, gone] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const { id } = await holder.claimGranted('gone')
      await gone.claimQueued('gone')
      const next = await holder.claimQueued('gone')
      await gone.unsubscribe()
      await lab.store.release('gone', id)
      await holder.pollUntilGranted(next)
      assert.deepEqual(await ids(lab, 'gone'), [next.id])
    },
  },
  {
    name: 'a waiter whose session is gone is passed over at once',
    skip: (harness) => (harness.detectsDeadWaiters ? undefined : 'the store does not learn at once who is gone'),
    async run(lab) {
      const [holder, gone] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const { id } = await holder.claimGranted('gone')
      await gone.claimQueued('gone')
      await gone.claimQueued('gone', READER)
      const next = await holder.claimQueued('gone')
      await gone.unsubscribe()
      await lab.runBefore(lab.now() + lab.store.claimWindowMs, async () => {
        await lab.store.release('gone', id)
        assert.deepEqual(await ids(lab, 'gone'), [next.id])
      })
      await holder.acceptGrant(next)
    },
  },
  {
    name: 'however many waiters are gone, nobody gets in before the one who is there',
    skip: (harness) => (harness.detectsDeadWaiters ? undefined : 'the store does not learn at once who is gone'),
    async run(lab) {
      const [holder, gone, living] = [await lab.openSession(), await lab.openSession(lab.peer), await lab.openSession()]
      const { id } = await holder.claimGranted('gone')
      await Promise.all(Array.from({ length: 1_200 }, () => gone.claimQueued('gone')))
      const next = await living.claimQueued('gone')
      await gone.unsubscribe()
      const endMs = lab.now() + lab.store.claimWindowMs
      await lab.store.release('gone', id)
      // The release may take long, so only a failure is checked against the claim window.
      await lab.assertHeld('gone').catch((error) => lab.runBefore(endMs, () => Promise.reject(error)))
      await living.acceptGrant(next)
    },
  },
  {
    name: 'a waiter that shows no sign of life is dropped, one that asks is not',
    skip: (harness) => {
      if (harness.detectsProcessExit) return 'the store knows who lives without a sign'
      return harness.waiterLifeMs === undefined ? 'the harness does not tell waiterLifeMs' : undefined
    },
    async run(lab) {
      const life = lab.harness.waiterLifeMs!
      const session = await lab.openSession()
      const { id } = await session.claimGranted('life')
      const silent = await session.claimQueued('life')
      const living = await session.claimQueued('life')
      for (let asked = 0; asked < 4; asked++) {
        await lab.advance(life / 4 + 5)
        assert.ok((await lab.getWaiters('life')).some((one) => one.id === living.id))
        assert.equal((await session.resend(living)).status, 'waiting')
      }
      await lab.store.release('life', id)
      await session.acceptGrant(living)
      assert.deepEqual(await session.getNotifiedIds([silent, living]), [living.id])
    },
  },
]
