/**
 * Conformance cases for what a process needs to hand a lock off between its own claims: contention hints, reserved fencing tokens, and
 * updates of the current holder. A store that does not support one of these omits it from its replies.
 */

import assert from 'node:assert/strict'
import { type Grant, SPARE_TOKENS } from '../../../../memory.js'
import { countedClaim, READER, type StoreCase, type StoreFixture } from '../fixture.js'
import { type GrantedReply, LONG_LEASE_MS, type TestSession, TooSlowError } from '../session.js'

/** The minimum number of tokens reserved per millisecond: one per microsecond, on a clock that is 1% slow. */
const TOKENS_PER_MS = 990

/** A token offset so large that clock-based tokens do not catch up during a case. */
const TOKEN_OFFSET = 60_000_000

const INFO = ' {"a b": "höst"} 1 2 '

/** Asserts that the grant does not report waiters. `othersWait` may be absent. */
function assertUncontended({ othersWait }: Grant, situation: string): void {
  assert.notEqual(othersWait, true, `othersWait must not be true ${situation}`)
}

/** Asserts that the grant does not report an empty queue. `othersWait` may be absent. */
function assertContended({ othersWait }: Grant, situation: string): void {
  assert.notEqual(othersWait, false, `othersWait must not be false ${situation}`)
}

/** Asserts that the grant after `release` has a larger token than any that the first holder could have used in a handoff. */
async function assertTokensSkipped(
  fixture: StoreFixture,
  first: Grant,
  release: () => Promise<unknown>,
  next: () => Promise<Grant>,
): Promise<void> {
  const sinceMs = fixture.now()
  await fixture.advance(20)
  const heldMs = fixture.now() - sinceMs
  await release()
  const { fencingToken } = await next()
  if (first.allowsHandoff !== true) return
  const lastToken = first.fencingToken + (first.spareTokensOnly ? SPARE_TOKENS : Math.floor(heldMs * TOKENS_PER_MS))
  assert.ok(fencingToken > lastToken, `token ${fencingToken} is reserved for the holder of ${first.fencingToken} after ${heldMs} ms`)
}

/** Acquires and releases the lock, and returns the token of that grant. */
async function getNextToken(fixture: StoreFixture, session: TestSession, name: string): Promise<number> {
  const next = await session.claimGranted(name)
  await fixture.store.release(name, next.id)
  return next.reply.fencingToken
}

export const handoffCases: StoreCase[] = [
  {
    name: 'reports the number of waiters, including the claim itself',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      await local.claimGranted('count')
      const first = await local.claimQueued('count')
      if (first.reply.waiters === undefined) return
      const second = await remote.claimQueued('count', { priority: 5 })
      const third = await local.claimQueued('count', READER)
      assert.deepEqual([first.reply.waiters, second.reply.waiters, third.reply.waiters], [1, 2, 3])
      const pollWaiterCount = async () => {
        const reply = await local.resend(first)
        return reply.status === 'waiting' && reply.waiters
      }
      assert.equal(await pollWaiterCount(), 3)
      await fixture.store.release('count', second.id, { withdraw: true })
      assert.equal(await pollWaiterCount(), 2, 'a canceled waiter must not be counted')
    },
  },
  {
    name: 'reports othersWait in a grant reply',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const holder = await local.claimGranted('others')
      assertUncontended(holder.reply, 'for a free lock')
      assertUncontended((await local.resend(holder)) as GrantedReply, 'on a resend with no waiters')
      const waiters = [await local.claimQueued('others', { ttlMs: fixture.scaleLeaseMs(50) }), await remote.claimQueued('others')] as const
      assertContended((await local.resend(holder)) as GrantedReply, 'with two waiters')
      await fixture.store.release('others', holder.id)
      const { grant } = await local.waitForGrant(waiters[0].id)
      const first = await fixture.runBefore(grant.validUntilMs, () => local.resend(waiters[0]))
      assertContended(first as GrantedReply, 'with one waiter')
      // The last waiter gets the lock by polling after the short lease expires.
      assertUncontended(await remote.pollUntilGranted(waiters[1]), 'with no waiters')
    },
  },
  {
    name: 'reports othersWait in a pushed grant',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const holder = await local.claimGranted('others')
      const waiters = [
        await remote.claimQueued('others'),
        await local.claimQueued('others', READER),
        await remote.claimQueued('others'),
      ] as const
      await fixture.store.release('others', holder.id)
      assertContended((await remote.waitForGrant(waiters[0].id)).grant, 'with two waiters')
      await fixture.store.release('others', waiters[0].id)
      assertContended((await local.waitForGrant(waiters[1].id)).grant, 'with one waiter')
      await fixture.store.release('others', waiters[1].id)
      assertUncontended((await remote.waitForGrant(waiters[2].id)).grant, 'with no waiters')
      assertUncontended((await remote.resend(waiters[2])) as GrantedReply, 'on a resend with no waiters')
    },
  },
  {
    name: 'notifies the only waiter once when another session queues, but not when its own session does',
    async run(fixture) {
      for (const priority of [0, 5, -5]) {
        const [local, remote] = await fixture.openSessionPair()
        const name = `lone ${priority}`
        await local.claimGranted(name)
        // The waiters do not poll, so they expire if the machine stalls.
        const expiryMs = fixture.now() + (fixture.harness.waiterLifeMs ?? LONG_LEASE_MS)
        const lone = await local.claimQueued(name)
        if (lone.reply.waiters === undefined) return
        const own = await local.claimQueued(name)
        await local.drainNotifications()
        assert.deepEqual(local.contendedIds, [], 'a claim of the same session must not trigger othersWait()')
        await fixture.store.release(name, own.id, { withdraw: true })
        const other = await fixture.runBefore(expiryMs, () => remote.claimQueued(name, { priority }))
        await fixture.waitFor('the othersWait() notification', () => (local.contendedIds.length > 0 ? true : undefined))
        await remote.claimQueued(name)
        // Resending a queued claim must not trigger a notification.
        await remote.resend(other)
        await local.resend(lone)
        await Promise.all([local.drainNotifications(), remote.drainNotifications()])
        if (local.contendedIds.length + remote.contendedIds.length > 1 && fixture.now() >= expiryMs)
          throw new TooSlowError('the store or the machine is too slow: the waiters may have expired before they were resent')
        assert.deepEqual([local.contendedIds, remote.contendedIds], [[lone.id], []])
      }
    },
  },
  {
    name: 'gives the next grant a larger token than the one passed to release',
    needsLimits: true,
    async run(fixture) {
      const session = await fixture.openSession()
      for (const [kind, claim] of Object.entries({ exclusive: {}, counted: countedClaim(2, 3) })) {
        const first = await session.claimGranted(kind, claim)
        const firstToken = first.reply.fencingToken + TOKEN_OFFSET
        await fixture.store.release(kind, first.id, { fencingToken: firstToken })
        const second = await session.claimGranted(kind, claim)
        assert.ok(second.reply.fencingToken > firstToken, 'an immediate grant must have a larger token')
        const waiter = await session.claimQueued(kind, claim)
        const secondToken = second.reply.fencingToken + TOKEN_OFFSET
        await fixture.store.release(kind, second.id, { fencingToken: secondToken })
        const { grant } = await session.waitForGrant(waiter.id)
        assert.ok(grant.fencingToken > secondToken, 'a grant from the queue must have a larger token')
        const thirdToken = grant.fencingToken + TOKEN_OFFSET
        const keptUntilMs = fixture.now() + 20
        await fixture.runBefore(grant.validUntilMs, () => fixture.store.release(kind, waiter.id, { fencingToken: thirdToken, keepMs: 20 }))
        const { reply } = await fixture.assertHeldUntil(kind, keptUntilMs)
        assert.ok(reply.fencingToken > thirdToken, 'a grant after keepMs must have a larger token')
      }
    },
  },
  {
    name: 'ignores the token passed to release if it is smaller or the id does not hold the lock',
    async run(fixture) {
      const session = await fixture.openSession()
      const first = await session.claimGranted('report')
      await fixture.store.release('report', first.id, { fencingToken: 1 })
      const second = await getNextToken(fixture, session, 'report')
      assert.ok(second > first.reply.fencingToken)
      const fencingToken = second + TOKEN_OFFSET
      assert.equal((await fixture.store.release('report', first.id, { fencingToken })).status, 'absent')
      assert.equal((await fixture.store.release('report', first.id, { fencingToken, withdraw: true })).status, 'absent')
      const third = await getNextToken(fixture, session, 'report')
      assert.ok(third > second && third < second + TOKEN_OFFSET)
    },
  },
  {
    name: 'updates only the token and info when a renewal passes a new holder',
    needsLimits: true,
    async run(fixture) {
      const session = await fixture.openSession()
      for (const [kind, claim] of Object.entries({ exclusive: {}, counted: countedClaim(2, 5) })) {
        const { id, reply } = await session.claimGranted(kind, { ...claim, info: 'first', ttlMs: 20_000 })
        const other = kind === 'counted' ? await session.claimGranted(kind, { ...countedClaim(1, 5), info: 'other' }) : undefined
        const readHolder = async () => {
          const { ageMs, expiresInMs, ...rest } = (await fixture.getHolders(kind)).find((record) => record.id === id)!
          return { rest, ageMs, expiresInMs }
        }
        const before = await readHolder()
        await fixture.advance(10)
        const holder = { fencingToken: reply.fencingToken + 7, info: INFO }
        assert.equal((await fixture.store.renew(kind, id, LONG_LEASE_MS, holder)).status, 'held')
        const after = await readHolder()
        assert.deepEqual(after.rest, { ...before.rest, ...holder })
        assert.ok(after.ageMs >= before.ageMs + 5 && after.expiresInMs > 20_000, 'the renewal must keep ageMs and extend the lease')
        assert.equal((await fixture.store.renew(kind, id, LONG_LEASE_MS)).status, 'held')
        assert.deepEqual((await readHolder()).rest, after.rest, 'a renewal without a holder must keep the token and info')
        await fixture.assertHeld(kind)
        if (other !== undefined) {
          const records = (await fixture.getHolders(kind)).filter((record) => record.id === other.id)
          const fields = records.map(({ info, fencingToken }) => [info, fencingToken])
          assert.deepEqual(fields, [['other', other.reply.fencingToken]])
          await session.claimBusy(kind, countedClaim(3, 5), 'only 2 of 5 permits may be free')
          await fixture.store.release(kind, other.id)
        }
        await fixture.store.release(kind, id)
        assert.ok((await getNextToken(fixture, session, kind)) > holder.fencingToken)
      }
    },
  },
  {
    name: 'ignores the new holder in the renewal of a lost lock',
    async run(fixture) {
      const session = await fixture.openSession()
      const { id, reply } = await session.claimGranted('lost')
      const holder = { fencingToken: reply.fencingToken + 7, info: INFO }
      await fixture.store.release('lost', id)
      assert.equal((await fixture.store.renew('lost', id, LONG_LEASE_MS, holder)).status, 'lost')
      await fixture.assertFree('lost')
    },
  },
  {
    name: 'gives the next grant a larger token than an exclusive holder could have used, even if it reported none',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const acquireRemotely = async () => (await remote.claimGranted('time')).reply
      const free = await local.claimGranted('time')
      await assertTokensSkipped(fixture, free.reply, () => fixture.store.release('time', free.id), acquireRemotely)
      const [held] = await fixture.getHolders('time')
      const waiters = [await local.claimQueued('time'), await remote.claimQueued('time')] as const
      await fixture.store.release('time', held!.id)
      const { grant } = await local.waitForGrant(waiters[0].id)
      const waitForNextGrant = async () => (await remote.waitForGrant(waiters[1].id)).grant
      await assertTokensSkipped(fixture, grant, () => fixture.store.release('time', waiters[0].id), waitForNextGrant)
      await fixture.store.forceRelease('time')
      const forced = await local.claimGranted('time')
      await assertTokensSkipped(fixture, forced.reply, () => fixture.store.forceRelease('time'), acquireRemotely)
    },
  },
  {
    name: 'disallows handoff or still skips the reserved tokens when the token is ahead of the clock',
    async run(fixture) {
      const session = await fixture.openSession()
      const first = await session.claimGranted('ahead')
      await fixture.store.release('ahead', first.id, { fencingToken: first.reply.fencingToken + TOKEN_OFFSET })
      const second = await session.claimGranted('ahead')
      const next = async () => (await session.claimGranted('ahead')).reply
      await assertTokensSkipped(fixture, second.reply, () => fixture.store.release('ahead', second.id), next)
    },
  },
  {
    name: 'reserves 15 tokens after each counted grant',
    async run(fixture) {
      const session = await fixture.openSession()
      const tokens: number[] = []
      const recordGrant = ({ fencingToken, allowsHandoff }: Grant) => {
        const lastToken = tokens.at(-1)
        if (lastToken !== undefined) assert.ok(fencingToken > lastToken, `token ${fencingToken} must be larger than ${lastToken}`)
        tokens.push(allowsHandoff === true ? fencingToken + SPARE_TOKENS : fencingToken)
      }
      const readers = await Promise.all(Array.from({ length: 10 }, () => session.claimGranted('spare', READER)))
      for (const reader of readers) recordGrant(reader.reply)
      // The same must hold for pushed grants, and for the grant that follows them.
      const writer = await session.claimQueued('spare')
      const laterReaders = [await session.claimQueued('spare', READER), await session.claimQueued('spare', READER)]
      await Promise.all(readers.map((reader) => fixture.store.release('spare', reader.id)))
      recordGrant((await session.waitForGrant(writer.id)).grant)
      await fixture.store.release('spare', writer.id)
      for (const reader of laterReaders) recordGrant((await session.waitForGrant(reader.id)).grant)
      await Promise.all(laterReaders.map((reader) => fixture.store.release('spare', reader.id)))
      recordGrant((await session.claimGranted('spare')).reply)
      assert.equal(tokens.length, 14)
    },
  },
  {
    name: 'updates the info of a waiter that resends its request, and keeps its position',
    async run(fixture) {
      const session = await fixture.openSession()
      const holder = await session.claimGranted('again')
      const first = await session.claimQueued('again', { info: 'first' })
      const last = await session.claimQueued('again', { info: 'last' })
      await fixture.advance(10)
      const request = { ...first.request, ticket: first.reply.ticket, info: INFO }
      const { reply } = await session.send(request)
      assert.equal(reply.status, 'waiting')
      const waiters = (await fixture.getWaiters('again')).map(({ id, info, position }) => [id, info, position])
      assert.deepEqual(waiters, [
        [first.id, INFO, 1],
        [last.id, 'last', 2],
      ])
      await fixture.store.release('again', holder.id)
      const { grant } = await session.waitForGrant(first.id)
      const held = await fixture.runBefore(grant.validUntilMs, () => fixture.getHolders('again'))
      const holders = held.map(({ id, info }) => [id, info])
      assert.deepEqual(holders, [[first.id, INFO]])
    },
  },
]
