/** Conformance cases for fencing tokens, which must increase with every grant of the same lock. */

import assert from 'node:assert/strict'
import { READER, type StoreCase } from '../fixture.js'

export const tokenCases: StoreCase[] = [
  {
    name: 'increases the token with every grant, even in rapid succession',
    async run(fixture) {
      const [session, other] = await fixture.openSessionPair()
      let lastToken = 0
      for (let i = 0; i < 50; i++) {
        const { id, reply } = await (i % 2 === 0 ? session : other).claimGranted('grow')
        assert.ok(reply.fencingToken > lastToken, `token ${reply.fencingToken} must be larger than ${lastToken}`)
        assert.ok(Number.isSafeInteger(reply.fencingToken))
        lastToken = reply.fencingToken
        await fixture.store.release('grow', id)
      }
    },
  },
  {
    name: 'gives each concurrent holder a distinct token',
    async run(fixture) {
      const session = await fixture.openSession()
      const claims = await Promise.all(Array.from({ length: 20 }, () => session.claimGranted('shared', READER)))
      const tokens = claims.map((claim) => claim.reply.fencingToken)
      assert.equal(new Set(tokens).size, 20)
      const ascending = tokens.toSorted((a, b) => a - b)
      assert.deepEqual(tokens, ascending, 'tokens must increase in the order of the grants')
    },
  },
  {
    name: 'gives a pushed grant a larger token, and keeps it when the request is resent',
    async run(fixture) {
      const session = await fixture.openSession()
      const first = await session.claimGranted('pushed')
      const next = await session.claimQueued('pushed')
      await fixture.store.release('pushed', first.id)
      const { grant } = await session.waitForGrant(next.id)
      assert.ok(grant.fencingToken > first.reply.fencingToken)
      const reply = await fixture.runBefore(grant.validUntilMs, () => session.resend(next))
      assert.equal(reply.status === 'granted' && reply.fencingToken, grant.fencingToken)
      assert.deepEqual(await fixture.getHolderTokens('pushed'), [grant.fencingToken])
    },
  },
  {
    name: 'increases the token after a lease expires and after forceRelease',
    async run(fixture) {
      const session = await fixture.openSession()
      const first = await session.claimGranted('over', { ttlMs: 60 })
      const second = await fixture.assertHeldUntil('over', first.reply.validUntilMs)
      assert.ok(second.reply.fencingToken > first.reply.fencingToken, 'the token must increase after a lease expires')
      await fixture.store.forceRelease('over')
      const third = await session.claimGranted('over')
      assert.ok(third.reply.fencingToken > second.reply.fencingToken, 'the token must increase after forceRelease')
    },
  },
  {
    name: 'keeps the token on renewal',
    async run(fixture) {
      const session = await fixture.openSession()
      const { id, reply } = await session.claimGranted('renewed')
      await fixture.store.renew('renewed', id, 90_000)
      assert.deepEqual(await fixture.getHolderTokens('renewed'), [reply.fencingToken])
    },
  },
]
