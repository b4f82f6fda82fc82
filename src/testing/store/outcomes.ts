/** Outcomes of `once`: claims that wanted to run the same get one in place of the lock. */

import assert from 'node:assert/strict'
import type { StoreHarness } from './harness.js'
import type { Lab, StoreCase } from './lab.js'
import type { Claimed, Session, Waiting } from './session.js'

/** A claim that accepts an outcome in place of the lock, with an info like that of a locksmith. */
export const EITHER = { orOutcome: true, info: '["host",1]' } as const
const LONG_MS = 60_000

export function needsOutcomes(harness: StoreHarness): string | undefined {
  return harness.knowsOutcomes ? undefined : 'the harness does not say that the store knows outcomes'
}

/** Sends the claim again at each message, like a waiter, until the reply is an outcome. */
export async function learns(lab: Lab, session: Session, claimed: Claimed<Waiting>): Promise<string> {
  const { id } = claimed
  const news = () => [...session.grants.map((heard) => heard.id), ...session.changes].filter((told) => told === id).length
  for (let heard = 0; ; ) {
    heard = await lab.arrival(`news for ${id}`, () => (news() > heard ? news() : undefined))
    const reply = await session.again(claimed)
    if (reply.status === 'known') return reply.outcome
    // Not every hint leads to something.
    assert.equal(reply.status, 'waiting', `the claim ${id}, which wants the outcome`)
  }
}

/** The outcome that a new claim gets. Undefined: it gets the lock, which is released again. */
export async function comes(session: Session, name: string): Promise<string | undefined> {
  const { id, reply } = await session.ask(name, { ...EITHER, queue: false })
  if (reply.status === 'known') return reply.outcome
  assert.equal(reply.status, 'granted')
  await session.store.release(name, id)
  return undefined
}

const cases: Omit<StoreCase, 'skip'>[] = [
  {
    name: 'whoever waits when a section ends hears what came of it, and waits no more',
    async run(lab) {
      const [here, there] = [await lab.session(), await lab.session(lab.peer)]
      const { id } = await here.take('work', EITHER)
      const waiters = [await there.wait('work', EITHER), await there.wait('work', EITHER)]
      const own = await here.wait('work', EITHER)
      const text = 'r{"a b":"\u{1F512} %","c":"\\n"}\n 1'
      assert.deepEqual(await lab.store.release('work', id, { outcome: { text, keepMs: 0 } }), { status: 'released' })
      for (const waiter of waiters) assert.equal(await learns(lab, there, waiter), text)
      assert.equal(await learns(lab, here, own), text)
      await lab.assertFree('work')
    },
  },
  {
    name: 'an outcome that is not kept is told to nobody who comes later',
    async run(lab) {
      const [here, there] = [await lab.session(), await lab.session(lab.peer)]
      const { id } = await here.take('work', EITHER)
      await lab.store.release('work', id, { outcome: { text: 'done', keepMs: 0 } })
      assert.equal(await comes(there, 'work'), undefined)
      assert.equal(await comes(here, 'work'), undefined)
    },
  },
  {
    name: 'an outcome that is kept is told to whoever comes in time, and then no more',
    async run(lab) {
      const [here, there] = [await lab.session(), await lab.session(lab.peer)]
      const { id } = await here.take('work', EITHER)
      const keepMs = lab.brief(150)
      const beforeMs = lab.now()
      await lab.store.release('work', id, { outcome: { text: 'done', keepMs } })
      await lab.before(beforeMs + keepMs, async () => {
        assert.equal(await comes(there, 'work'), 'done')
        assert.equal((await here.ask('work', EITHER)).reply.status, 'known', 'to who would wait, too')
      })
      assert.deepEqual(await lab.peer.query({ name: 'work' }), { held: [], pending: [] })
      await lab.until('the end of the outcome', async () => (await comes(there, 'work')) === undefined)
      // The server's clock may be 1 % fast, and counts whole milliseconds.
      assert.ok(lab.now() >= beforeMs + keepMs * 0.99 - 2, 'not before')
    },
  },
  {
    name: 'a waiter that was granted the lock meanwhile gives it back, and the next in the queue goes on',
    async run(lab) {
      const [here, there] = [await lab.session(), await lab.session(lab.peer)]
      const { id } = await here.take('work', EITHER)
      const first = await there.wait('work', EITHER)
      const next = await here.wait('work')
      await lab.before(lab.now() + lab.store.claimWindowMs, async () => {
        await lab.store.release('work', id, { outcome: { text: 'done', keepMs: 0 } })
        assert.equal(await learns(lab, there, first), 'done')
        const { held, pending } = await lab.peer.query({ name: 'work' })
        assert.deepEqual([held.map((one) => one.id), pending], [[next.id], []])
      })
      await here.enters(next)
      assert.deepEqual(await lab.peer.release('work', first.id), { status: 'absent' })
    },
  },
  {
    name: 'who wants the lock gets it, and those behind hear of the outcome all the same',
    async run(lab) {
      const [here, there] = [await lab.session(), await lab.session(lab.peer)]
      const { id } = await here.take('work', EITHER)
      const plain = await here.wait('work')
      const behind = await there.wait('work', EITHER)
      await lab.store.release('work', id, { outcome: { text: 'done', keepMs: LONG_MS } })
      await here.enters(plain)
      assert.equal(await learns(lab, there, behind), 'done')
      assert.equal((await here.again(plain)).status, 'granted', 'its holder is told no outcome')
      assert.deepEqual(await lab.pending('work'), [])
      await lab.store.release('work', plain.id)
      await lab.assertFree('work')
    },
  },
  {
    name: 'an outcome is told to nobody if the lock was lost before',
    async run(lab) {
      const [here, there] = [await lab.session(), await lab.session(lab.peer)]
      const outcome = { text: 'late', keepMs: LONG_MS }
      const late = await here.take('work', EITHER)
      const next = await there.wait('work', EITHER)
      await lab.peer.forceRelease('work')
      assert.equal((await there.enters(next)).fencingToken > late.reply.fencingToken, true)
      const waiter = await here.wait('work', EITHER)
      for (const id of [late.id, waiter.id, 'stranger.1']) {
        assert.deepEqual(await lab.store.release('work', id, { outcome }), { status: 'absent' })
      }
      assert.equal((await here.again(waiter)).status, 'waiting')
      await lab.peer.release('work', next.id)
      await here.enters(waiter)
      await lab.store.release('work', waiter.id)
      assert.equal(await comes(there, 'work'), undefined)
    },
  },
  {
    name: 'who was too slow for its turn hears what came of the last section that ended while it waited',
    async run(lab) {
      const [here, there] = [await lab.session(), await lab.session(lab.peer)]
      const first = await here.take('work', EITHER)
      const slow = await there.wait('work', EITHER)
      await lab.store.release('work', first.id, { outcome: { text: 'first', keepMs: 0 } })
      await lab.pass(lab.store.claimWindowMs + 20)
      const second = await here.take('work', EITHER)
      await lab.store.release('work', second.id, { outcome: { text: 'second', keepMs: 0 } })
      assert.deepEqual(await there.again(slow), { status: 'known', outcome: 'second' })
      await lab.assertFree('work')
    },
  },
  {
    name: 'a request that is sent again hears the same again, and holds nothing',
    async run(lab) {
      const session = await lab.session()
      const holder = await session.take('work', EITHER)
      assert.equal((await session.again(holder)).status, 'granted', 'a holder finds its own grant')
      const waiter = await session.wait('work', EITHER)
      await lab.store.release('work', holder.id, { outcome: { text: 'done', keepMs: 0 } })
      for (let i = 0; i < 3; i++) assert.deepEqual(await session.again(waiter), { status: 'known', outcome: 'done' })
      assert.deepEqual(await lab.store.release('work', waiter.id), { status: 'absent' })
      await lab.assertFree('work')
    },
  },
  {
    name: 'a name that stays taken for a while has an outcome at once',
    async run(lab) {
      const [here, there] = [await lab.session(), await lab.session(lab.peer)]
      const { id } = await here.take('work', EITHER)
      await lab.store.release('work', id, { keepMs: LONG_MS, outcome: { text: 'done', keepMs: LONG_MS } })
      assert.equal(await comes(there, 'work'), 'done')
      await lab.assertTaken('work')
    },
  },
  {
    name: 'the last outcome is the one that is told',
    async run(lab) {
      const [here, there] = [await lab.session(), await lab.session(lab.peer)]
      for (const text of ['first', '', 'last']) {
        const { id } = await here.take('work')
        await lab.store.release('work', id, { outcome: { text, keepMs: LONG_MS } })
        assert.equal(await comes(there, 'work'), text)
      }
    },
  },
  {
    name: 'what is forgotten is told only to those who waited for it',
    async run(lab) {
      const [here, there] = [await lab.session(), await lab.session(lab.peer)]
      assert.equal(await lab.store.forget?.('work'), false, 'there is nothing to forget')
      const { id } = await here.take('work', EITHER)
      const waiter = await there.wait('work', EITHER)
      await lab.store.release('work', id, { outcome: { text: 'done', keepMs: LONG_MS } })
      assert.equal(await lab.peer.forget?.('work'), true)
      assert.equal(await lab.store.forget?.('work'), false, 'it was forgotten before')
      assert.equal(await learns(lab, there, waiter), 'done')
      assert.equal(await comes(here, 'work'), undefined)
    },
  },
  {
    name: 'only the outcome that is meant is forgotten',
    async run(lab) {
      // Stores whose method has one parameter are never asked for this.
      if (![lab.store, lab.peer].every(({ forget }) => forget !== undefined && forget.length >= 2)) return
      const session = await lab.session()
      for (const text of ['', 'first', 'r{"a b":"\u{1F512}"}\n ']) {
        const { id } = await session.take('work')
        await lab.store.release('work', id, { outcome: { text, keepMs: LONG_MS } })
        assert.equal(await lab.peer.forget?.('work', `${text} `), false, 'another is meant')
        assert.equal(await comes(session, 'work'), text)
        assert.equal(await lab.peer.forget?.('work', text), true)
        assert.equal(await lab.store.forget?.('work', text), false, 'it was forgotten before')
        assert.equal(await comes(session, 'work'), undefined)
      }
    },
  },
]

export const outcomeCases: StoreCase[] = cases.map((one) => ({ ...one, skip: needsOutcomes }))
