/** Locks that last as long as the holder's process, in stores that notice when a process ends. Here the end of a session stands for that. */

import assert from 'node:assert/strict'
import type { StoreCase, StoreFixture } from '../fixture.js'
import type { StoreHarness } from '../harness.js'
import { LONG_LEASE_MS, type TestSession } from '../session.js'

function needsDeath(harness: StoreHarness): string | undefined {
  return harness.detectsProcessExit ? undefined : 'the harness does not say that the store knows when a process has ended'
}

const FOR_LIFE = { keepForMs: Number.POSITIVE_INFINITY }

/** Claims the name, and resolves when the lease has ended. */
async function outlive(lab: StoreFixture, session: TestSession, overrides = {}) {
  const ttlMs = lab.scaleLeaseMs(100)
  const claimed = await session.claimGranted('ship', { ttlMs, ...overrides })
  await lab.advance(2 * ttlMs)
  return claimed
}

async function isFree(lab: StoreFixture): Promise<boolean> {
  const session = await lab.openSession(lab.peer)
  const { id, reply } = await session.claim('ship', { queue: false })
  await lab.peer.release('ship', id)
  return reply.status === 'granted'
}

const cases: Omit<StoreCase, 'skip'>[] = [
  {
    name: 'a lock outlasts its lease while its holder lives, and has no end that could be told',
    async run(lab) {
      const { id, reply } = await outlive(lab, await lab.openSession(), FOR_LIFE)
      assert.equal(reply.validUntilMs, Number.POSITIVE_INFINITY)
      assert.equal(await isFree(lab), false)
      assert.deepEqual(
        (await lab.getHolders('ship')).map(({ expiresInMs }) => expiresInMs),
        [Number.POSITIVE_INFINITY],
      )
      const renewed = await lab.store.renew('ship', id, LONG_LEASE_MS, undefined, undefined, { session: id.split('.')[0], ...FOR_LIFE })
      assert.deepEqual(renewed, { status: 'held', validUntilMs: Number.POSITIVE_INFINITY })
      assert.deepEqual(await lab.store.release('ship', id), { status: 'released' })
    },
  },
  {
    name: 'so does one that was waited for, once its holder has shown that it lives',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const first = await here.claimGranted('ship', FOR_LIFE)
      const ttlMs = lab.scaleLeaseMs(100)
      const next = await there.claimQueued('ship', { ttlMs, ...FOR_LIFE })
      await lab.store.release('ship', first.id)
      await there.waitForGrant(next.id)
      assert.equal((await there.resend(next)).status, 'granted')
      await lab.advance(2 * ttlMs)
      assert.equal(await isFree(lab), false)
      assert.deepEqual(await lab.peer.release('ship', next.id), { status: 'released' })
    },
  },
  {
    name: 'a holder that has ended holds nothing, and whoever waits is told',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      await here.claimGranted('ship', FOR_LIFE)
      const next = await there.claimQueued('ship')
      await here.unsubscribe()
      await there.acceptGrant(next)
    },
  },
  {
    name: 'nor is it in the way of somebody who only tries, whatever its lease',
    async run(lab) {
      const session = await lab.openSession()
      await session.claimGranted('ship')
      await session.unsubscribe()
      assert.equal(await isFree(lab), true)
      assert.deepEqual(await lab.getHolders('ship'), [])
    },
  },
  {
    name: 'who does not renew has it until its lease ends',
    async run(lab) {
      await outlive(lab, await lab.openSession())
      assert.equal(await isFree(lab), true)
    },
  },
  {
    name: 'who renews for so long has it for so long',
    async run(lab) {
      const keepForMs = lab.scaleLeaseMs(300)
      const session = await lab.openSession()
      const { reply } = await session.claimGranted('ship', { ttlMs: lab.scaleLeaseMs(100), keepForMs })
      await lab.assertHeldUntil('ship', reply.validUntilMs, reply.validUntilMs + 2_000)
      assert.ok(reply.validUntilMs > lab.now() - 2_000)
    },
  },
  {
    name: 'a lock that was passed on is left to its lease, until somebody takes it over',
    async run(lab) {
      const [giver, taker] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const { id } = await giver.claimGranted('ship', FOR_LIFE)
      const ttlMs = lab.scaleLeaseMs(400)
      const passedOn = await lab.store.renew('ship', id, ttlMs, undefined, undefined, { session: undefined })
      assert.ok(passedOn.status === 'held' && passedOn.validUntilMs <= lab.now() + ttlMs)
      await lab.runBefore(passedOn.validUntilMs, async () => {
        await giver.unsubscribe()
        assert.equal(await isFree(lab), false)
        const taken = await lab.peer.renew('ship', id, ttlMs, undefined, undefined, { session: taker.name, ...FOR_LIFE })
        assert.deepEqual(taken, { status: 'held', validUntilMs: Number.POSITIVE_INFINITY })
      })
      await lab.advance(2 * ttlMs)
      assert.equal(await isFree(lab), false)
      await taker.unsubscribe()
      assert.equal(await isFree(lab), true)
    },
  },
  {
    name: 'one that nobody takes over ends with its lease',
    async run(lab) {
      const session = await lab.openSession()
      const { id } = await session.claimGranted('ship', FOR_LIFE)
      const passedOn = await lab.store.renew('ship', id, lab.scaleLeaseMs(100), undefined, undefined, { session: undefined })
      assert.ok(passedOn.status === 'held')
      await lab.assertHeldUntil('ship', passedOn.validUntilMs, passedOn.validUntilMs + 2_000)
    },
  },
]

export const processExitCases: readonly StoreCase[] = cases.map((one) => ({ ...one, skip: needsDeath }))
