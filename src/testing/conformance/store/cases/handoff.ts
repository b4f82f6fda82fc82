/**
 * What a process needs to hand a lock off between its own claims: whether others wait, reserved tokens, and a way to tell the store who
 * holds the lock now. A store that can't provide one of these leaves it out of its replies.
 */

import assert from 'node:assert/strict'
import { type Grant, SPARE_TOKENS } from '../../../../memory.js'
import { countedClaim, READER, type StoreCase, type StoreFixture } from '../fixture.js'
import { type GrantedReply, LONG_LEASE_MS, type SentClaim, type TestSession } from '../session.js'

/** How many tokens a millisecond brings at least, if the clock is 1 % slow. */
const TOKENS_PER_MS = 990

/** How far a token must be ahead so that the clock does not reach it during a case. */
const AHEAD = 60_000_000

const INFO = ' {"a b": "höst"} 1 2 '

/** Checks that the grant does not say that others wait. */
function assertAlone({ othersWait }: Grant, what: string): void {
  assert.notEqual(othersWait, true, what)
}

/** Checks that the grant does not say that nobody waits. */
function assertCrowded({ othersWait }: Grant, what: string): void {
  assert.notEqual(othersWait, false, what)
}

/** Checks that the next grant, after `leave`, has a larger token than any that the holder could have used. */
async function assertBeyond(lab: StoreFixture, first: Grant, leave: () => Promise<unknown>, next: () => Promise<Grant>): Promise<void> {
  const sinceMs = lab.now()
  await lab.advance(20)
  const heldMs = lab.now() - sinceMs
  await leave()
  const { fencingToken } = await next()
  if (first.allowsHandoff !== true) return
  const last = first.fencingToken + (first.spareTokensOnly ? SPARE_TOKENS : Math.floor(heldMs * TOKENS_PER_MS))
  assert.ok(fencingToken > last, `${fencingToken} after ${heldMs} ms of ${first.fencingToken}`)
}

/** The token of a new grant, which is released at once. */
async function tokenOfNext(lab: StoreFixture, session: TestSession, name: string): Promise<number> {
  const next: SentClaim<GrantedReply> = await session.claimGranted(name)
  await lab.store.release(name, next.id)
  return next.reply.fencingToken
}

export const handoffCases: StoreCase[] = [
  {
    name: 'a waiter is told how many wait, itself included',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      await here.claimGranted('count')
      const first = await here.claimQueued('count')
      if (first.reply.waiters === undefined) return
      const second = await there.claimQueued('count', { priority: 5 })
      const third = await here.claimQueued('count', READER)
      assert.deepEqual([first.reply.waiters, second.reply.waiters, third.reply.waiters], [1, 2, 3])
      const countAgain = async () => {
        const reply = await here.resend(first)
        return reply.status === 'waiting' && reply.waiters
      }
      assert.equal(await countAgain(), 3)
      await lab.store.release('count', second.id, { withdraw: true })
      assert.equal(await countAgain(), 2, 'one has left')
    },
  },
  {
    name: 'a grant that is a reply says whether others wait',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const holder = await here.claimGranted('others')
      assertAlone(holder.reply, 'nobody has come yet')
      assertAlone((await here.resend(holder)) as GrantedReply, 'nor until now')
      const waiters = [await here.claimQueued('others', { ttlMs: lab.scaleLeaseMs(50) }), await there.claimQueued('others')] as const
      assertCrowded((await here.resend(holder)) as GrantedReply, 'two wait')
      await lab.store.release('others', holder.id)
      const { grant } = await here.waitForGrant(waiters[0].id)
      const first = await lab.runBefore(grant.validUntilMs, () => here.resend(waiters[0]))
      assertCrowded(first as GrantedReply, 'one waits')
      // By asking when the lease has ended.
      assertAlone(await there.pollUntilGranted(waiters[1]), 'nobody waits')
    },
  },
  {
    name: 'a grant that is pushed says whether others wait behind it',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const holder = await here.claimGranted('others')
      const waiters = [
        await there.claimQueued('others'),
        await here.claimQueued('others', READER),
        await there.claimQueued('others'),
      ] as const
      await lab.store.release('others', holder.id)
      assertCrowded((await there.waitForGrant(waiters[0].id)).grant, 'two wait')
      await lab.store.release('others', waiters[0].id)
      assertCrowded((await here.waitForGrant(waiters[1].id)).grant, 'one waits')
      await lab.store.release('others', waiters[1].id)
      assertAlone((await there.waitForGrant(waiters[2].id)).grant, 'nobody waits')
      assertAlone((await there.resend(waiters[2])) as GrantedReply, 'nor when it asks')
    },
  },
  {
    name: 'a lone waiter hears when one of another session joins it, once, and not of its own session',
    async run(lab) {
      for (const priority of [0, 5, -5]) {
        const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
        const name = `lone ${priority}`
        await here.claimGranted(name)
        const lone = await here.claimQueued(name)
        if (lone.reply.waiters === undefined) return
        const own = await here.claimQueued(name)
        await here.drainNotifications()
        assert.deepEqual(here.contendedIds, [], 'it knows of its own')
        await lab.store.release(name, own.id, { withdraw: true })
        const other = await there.claimQueued(name, { priority })
        await lab.waitFor('the news', () => (here.contendedIds.length > 0 ? true : undefined))
        await there.claimQueued(name)
        // Requests of claims that already wait cause no message.
        await there.resend(other)
        await here.resend(lone)
        await Promise.all([here.drainNotifications(), there.drainNotifications()])
        assert.deepEqual([here.contendedIds, there.contendedIds], [[lone.id], []])
      }
    },
  },
  {
    name: 'a release that reports a token makes that of the next grant larger',
    needsLimits: true,
    async run(lab) {
      const session = await lab.openSession()
      for (const [kind, claim] of Object.entries({ exclusive: {}, counted: countedClaim(2, 3) })) {
        const first = await session.claimGranted(kind, claim)
        const used = first.reply.fencingToken + AHEAD
        await lab.store.release(kind, first.id, { fencingToken: used })
        const second = await session.claimGranted(kind, claim)
        assert.ok(second.reply.fencingToken > used, 'the next, at once')
        const waiter = await session.claimQueued(kind, claim)
        const usedMore = second.reply.fencingToken + AHEAD
        await lab.store.release(kind, second.id, { fencingToken: usedMore })
        const { grant } = await session.waitForGrant(waiter.id)
        assert.ok(grant.fencingToken > usedMore, 'the next, that waited')
        const usedLast = grant.fencingToken + AHEAD
        const keptUntilMs = lab.now() + 20
        await lab.runBefore(grant.validUntilMs, () => lab.store.release(kind, waiter.id, { fencingToken: usedLast, keepMs: 20 }))
        const { reply } = await lab.assertHeldUntil(kind, keptUntilMs)
        assert.ok(reply.fencingToken > usedLast, 'the next, after a while')
      }
    },
  },
  {
    name: 'a release that reports a smaller token, or of what is not held, changes no token',
    async run(lab) {
      const session = await lab.openSession()
      const first = await session.claimGranted('report')
      await lab.store.release('report', first.id, { fencingToken: 1 })
      const second = await tokenOfNext(lab, session, 'report')
      assert.ok(second > first.reply.fencingToken)
      assert.equal((await lab.store.release('report', first.id, { fencingToken: second + AHEAD })).status, 'absent')
      assert.equal((await lab.store.release('report', first.id, { fencingToken: second + AHEAD, withdraw: true })).status, 'absent')
      const third = await tokenOfNext(lab, session, 'report')
      assert.ok(third > second && third < second + AHEAD)
    },
  },
  {
    name: 'a renewal that names the holder shows its token and info, and leaves everything else as it is',
    needsLimits: true,
    async run(lab) {
      const session = await lab.openSession()
      for (const [kind, claim] of Object.entries({ exclusive: {}, counted: countedClaim(2, 5) })) {
        const { id, reply } = await session.claimGranted(kind, { ...claim, info: 'first', ttlMs: 20_000 })
        const other = kind === 'counted' ? await session.claimGranted(kind, { ...countedClaim(1, 5), info: 'other' }) : undefined
        const shown = async () => {
          const { ageMs, expiresInMs, ...rest } = (await lab.getHolders(kind)).find((one) => one.id === id)!
          return { rest, ageMs, expiresInMs }
        }
        const before = await shown()
        await lab.advance(10)
        const holder = { fencingToken: reply.fencingToken + 7, info: INFO }
        assert.equal((await lab.store.renew(kind, id, LONG_LEASE_MS, holder)).status, 'held')
        const after = await shown()
        assert.deepEqual(after.rest, { ...before.rest, ...holder })
        assert.ok(after.ageMs >= before.ageMs + 5 && after.expiresInMs > 20_000, 'it has held since the grant, and the lease is renewed')
        assert.equal((await lab.store.renew(kind, id, LONG_LEASE_MS)).status, 'held')
        assert.deepEqual((await shown()).rest, after.rest, 'a renewal that names nobody changes nothing')
        await lab.assertHeld(kind)
        if (other !== undefined) {
          assert.deepEqual(
            (await lab.getHolders(kind)).filter((one) => one.id === other.id).map(({ info, fencingToken }) => [info, fencingToken]),
            [['other', other.reply.fencingToken]],
          )
          const { reply: third } = await session.claim(kind, { ...countedClaim(3, 5), queue: false })
          assert.equal(third.status, 'busy', 'two permits of five are left')
          await lab.store.release(kind, other.id)
        }
        await lab.store.release(kind, id)
        assert.ok((await tokenOfNext(lab, session, kind)) > holder.fencingToken)
      }
    },
  },
  {
    name: 'a renewal of what is lost shows no holder either',
    async run(lab) {
      const session = await lab.openSession()
      const { id, reply } = await session.claimGranted('lost')
      const holder = { fencingToken: reply.fencingToken + 7, info: INFO }
      await lab.store.release('lost', id)
      assert.equal((await lab.store.renew('lost', id, LONG_LEASE_MS, holder)).status, 'lost')
      await lab.assertFree('lost')
    },
  },
  {
    name: 'whoever comes after an exclusive holder has a larger token than that could have handed on with, told or not',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const free = await here.claimGranted('time')
      await assertBeyond(
        lab,
        free.reply,
        () => lab.store.release('time', free.id),
        async () => (await there.claimGranted('time')).reply,
      )
      const [held] = await lab.getHolders('time')
      const waiters = [await here.claimQueued('time'), await there.claimQueued('time')] as const
      await lab.store.release('time', held!.id)
      const { grant } = await here.waitForGrant(waiters[0].id)
      await assertBeyond(
        lab,
        grant,
        () => lab.store.release('time', waiters[0].id),
        async () => (await there.waitForGrant(waiters[1].id)).grant,
      )
      await lab.store.forceRelease('time')
      const forced = await here.claimGranted('time')
      await assertBeyond(
        lab,
        forced.reply,
        () => lab.store.forceRelease('time'),
        async () => (await there.claimGranted('time')).reply,
      )
    },
  },
  {
    name: 'larger tokens are not the holder’s own where its token is ahead of the time, or whoever comes next goes beyond them all the same',
    async run(lab) {
      const session = await lab.openSession()
      const first = await session.claimGranted('ahead')
      await lab.store.release('ahead', first.id, { fencingToken: first.reply.fencingToken + AHEAD })
      const second = await session.claimGranted('ahead')
      const next = async () => (await session.claimGranted('ahead')).reply
      await assertBeyond(lab, second.reply, () => lab.store.release('ahead', second.id), next)
    },
  },
  {
    name: 'behind the token of a counted grant there are fifteen that nobody else gets',
    async run(lab) {
      const session = await lab.openSession()
      const tokens: number[] = []
      const note = ({ fencingToken, allowsHandoff: canHandOn }: Grant) => {
        const last = tokens.at(-1)
        if (last !== undefined) assert.ok(fencingToken > last, `${fencingToken} after ${last}`)
        tokens.push(canHandOn === true ? fencingToken + SPARE_TOKENS : fencingToken)
      }
      const readers = await Promise.all(Array.from({ length: 10 }, () => session.claimGranted('spare', READER)))
      for (const reader of readers) note(reader.reply)
      // Also for pushed grants, and for the grant after them.
      const writer = await session.claimQueued('spare')
      const more = [await session.claimQueued('spare', READER), await session.claimQueued('spare', READER)]
      await Promise.all(readers.map((reader) => lab.store.release('spare', reader.id)))
      note((await session.waitForGrant(writer.id)).grant)
      await lab.store.release('spare', writer.id)
      for (const reader of more) note((await session.waitForGrant(reader.id)).grant)
      await Promise.all(more.map((reader) => lab.store.release('spare', reader.id)))
      note((await session.claimGranted('spare')).reply)
      assert.equal(tokens.length, 14)
    },
  },
  {
    name: 'a waiter that asks again is shown as it is then, at the place that it has',
    async run(lab) {
      const session = await lab.openSession()
      const holder = await session.claimGranted('again')
      const first = await session.claimQueued('again', { info: 'first' })
      const last = await session.claimQueued('again', { info: 'last' })
      await lab.advance(10)
      const request = { ...first.request, ticket: first.reply.ticket, info: INFO }
      const { reply } = await session.send(request)
      assert.equal(reply.status, 'waiting')
      assert.deepEqual(
        (await lab.getWaiters('again')).map(({ id, info, position }) => [id, info, position]),
        [
          [first.id, INFO, 1],
          [last.id, 'last', 2],
        ],
      )
      await lab.store.release('again', holder.id)
      const { grant } = await session.waitForGrant(first.id)
      const held = await lab.runBefore(grant.validUntilMs, () => lab.getHolders('again'))
      assert.deepEqual(
        held.map(({ id, info }) => [id, info]),
        [[first.id, INFO]],
      )
    },
  },
]
