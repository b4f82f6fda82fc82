/** Locks that last as long as the holder's process, in stores that notice when a process ends. Here the end of a session stands for that. */

import assert from 'node:assert/strict'
import type { StoreHarness } from './harness.js'
import type { Lab, StoreCase } from './lab.js'
import { LONG_MS, type Session } from './session.js'

function needsDeath(harness: StoreHarness): string | undefined {
  return harness.knowsDeath ? undefined : 'the harness does not say that the store knows when a process has ended'
}

const FOR_LIFE = { keepForMs: Number.POSITIVE_INFINITY }

/** Claims the name, and resolves when the lease has ended. */
async function outlive(lab: Lab, session: Session, overrides = {}) {
  const ttlMs = lab.brief(100)
  const claimed = await session.take('ship', { ttlMs, ...overrides })
  await lab.pass(2 * ttlMs)
  return claimed
}

async function isFree(lab: Lab): Promise<boolean> {
  const session = await lab.session(lab.peer)
  const { id, reply } = await session.ask('ship', { queue: false })
  await lab.peer.release('ship', id)
  return reply.status === 'granted'
}

const cases: Omit<StoreCase, 'skip'>[] = [
  {
    name: 'a lock outlasts its lease while its holder lives, and has no end that could be told',
    async run(lab) {
      const { id, reply } = await outlive(lab, await lab.session(), FOR_LIFE)
      assert.equal(reply.validUntilMs, Number.POSITIVE_INFINITY)
      assert.equal(await isFree(lab), false)
      assert.deepEqual(
        (await lab.held('ship')).map(({ expiresInMs }) => expiresInMs),
        [Number.POSITIVE_INFINITY],
      )
      const renewed = await lab.store.renew('ship', id, LONG_MS, undefined, undefined, { session: id.split('.')[0], ...FOR_LIFE })
      assert.deepEqual(renewed, { status: 'held', validUntilMs: Number.POSITIVE_INFINITY })
      assert.deepEqual(await lab.store.release('ship', id), { status: 'released' })
    },
  },
  {
    name: 'so does one that was waited for, once its holder has shown that it lives',
    async run(lab) {
      const [here, there] = [await lab.session(), await lab.session(lab.peer)]
      const first = await here.take('ship', FOR_LIFE)
      const ttlMs = lab.brief(100)
      const next = await there.wait('ship', { ttlMs, ...FOR_LIFE })
      await lab.store.release('ship', first.id)
      await there.hears(next.id)
      assert.equal((await there.again(next)).status, 'granted')
      await lab.pass(2 * ttlMs)
      assert.equal(await isFree(lab), false)
      assert.deepEqual(await lab.peer.release('ship', next.id), { status: 'released' })
    },
  },
  {
    name: 'a holder that has ended holds nothing, and whoever waits is told',
    async run(lab) {
      const [here, there] = [await lab.session(), await lab.session(lab.peer)]
      await here.take('ship', FOR_LIFE)
      const next = await there.wait('ship')
      await here.leave()
      await there.enters(next)
    },
  },
  {
    name: 'nor is it in the way of somebody who only tries, whatever its lease',
    async run(lab) {
      const session = await lab.session()
      await session.take('ship')
      await session.leave()
      assert.equal(await isFree(lab), true)
      assert.deepEqual(await lab.held('ship'), [])
    },
  },
  {
    name: 'who does not renew has it until its lease ends',
    async run(lab) {
      await outlive(lab, await lab.session())
      assert.equal(await isFree(lab), true)
    },
  },
  {
    name: 'who renews for so long has it for so long',
    async run(lab) {
      const keepForMs = lab.brief(300)
      const session = await lab.session()
      const { reply } = await session.take('ship', { ttlMs: lab.brief(100), keepForMs })
      await lab.assertTakenUntil('ship', reply.validUntilMs, reply.validUntilMs + 2_000)
      assert.ok(reply.validUntilMs > lab.now() - 2_000)
    },
  },
  {
    name: 'a lock that was passed on is left to its lease, until somebody takes it over',
    async run(lab) {
      const [giver, taker] = [await lab.session(), await lab.session(lab.peer)]
      const { id } = await giver.take('ship', FOR_LIFE)
      const ttlMs = lab.brief(400)
      const passedOn = await lab.store.renew('ship', id, ttlMs, undefined, undefined, { session: undefined })
      assert.ok(passedOn.status === 'held' && passedOn.validUntilMs <= lab.now() + ttlMs)
      await lab.before(passedOn.validUntilMs, async () => {
        await giver.leave()
        assert.equal(await isFree(lab), false)
        const taken = await lab.peer.renew('ship', id, ttlMs, undefined, undefined, { session: taker.name, ...FOR_LIFE })
        assert.deepEqual(taken, { status: 'held', validUntilMs: Number.POSITIVE_INFINITY })
      })
      await lab.pass(2 * ttlMs)
      assert.equal(await isFree(lab), false)
      await taker.leave()
      assert.equal(await isFree(lab), true)
    },
  },
  {
    name: 'one that nobody takes over ends with its lease',
    async run(lab) {
      const session = await lab.session()
      const { id } = await session.take('ship', FOR_LIFE)
      const passedOn = await lab.store.renew('ship', id, lab.brief(100), undefined, undefined, { session: undefined })
      assert.ok(passedOn.status === 'held')
      await lab.assertTakenUntil('ship', passedOn.validUntilMs, passedOn.validUntilMs + 2_000)
    },
  },
]

export const lifeCases: readonly StoreCase[] = cases.map((one) => ({ ...one, skip: needsDeath }))
