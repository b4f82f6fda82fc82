/** Conformance cases for names that a faulty encoding would corrupt or confuse. Any string of up to 512 bytes is a valid lock name. */

import assert from 'node:assert/strict'
import { READER, type StoreCase } from '../fixture.js'
import { LONG_LEASE_MS } from '../session.js'

const SPECIAL_NAMES = [
  // Whitespace, case and control characters.
  ...['', ' ', '  ', 'a', 'A', 'a ', ' a', 'a b', '\t', '\n', 'a\nb', '\r\n', '\0', 'a\0', 'a\0b'],
  // Hash tags, and their percent-encoded forms.
  ...['{', '}', '{}', '{a}', 'a}', 'a}b', '}{', '{{', '%', '%%', '%7D', 'a%7D', 'a%257D', '%25', '%7B', '%00', 'a%'],
  // Glob patterns, escapes and quotes.
  ...['*', '?', '[a]', 'a*', '\\', '\\n', "'", '"', '`', '$a', '${a}'],
  // Parts of keys, numbers and paths.
  ...[':', 'a:queue', 'a:waiters', 'inbox:a', '-', '0', '-1', '1e3', '.', '..', 'a/b'],
  // Words that mean something to JavaScript or to a store.
  ...['__proto__', 'constructor', 'hasOwnProperty', 'toString', 'undefined', 'null', 'NaN', 'token', 'used'],
  // Unicode.
  ...['é', 'e\u0301', 'ß', 'ss', '😀', '\u{1F469}\u200D\u{1F680}', '日本語', '\uFEFF', '\u2028', '\u202Eabc'],
  // The maximum length.
  ...['x'.repeat(512), `${'x'.repeat(511)}y`, 'é'.repeat(256), '}'.repeat(512)],
]

export const nameCases: StoreCase[] = [
  {
    name: 'treats every string as a distinct lock name',
    async run(fixture) {
      const session = await fixture.openSession()
      const claims = new Map<string, string>()
      // The leases must outlast about a thousand round trips.
      for (const name of SPECIAL_NAMES) claims.set(name, (await session.claimGranted(name, { ttlMs: 10 * LONG_LEASE_MS })).id)
      assert.equal(claims.size, SPECIAL_NAMES.length)
      for (const [name, id] of claims) {
        const holders = (await fixture.getHolders(name)).map((record) => [record.name, record.id])
        assert.deepEqual(holders, [[name, id]], JSON.stringify(name))
        assert.equal((await fixture.peer.renew(name, id, LONG_LEASE_MS)).status, 'held')
        await session.claimBusy(name)
      }
      const { held } = await fixture.peer.query({})
      assert.deepEqual(held.map((record) => record.name).sort(), [...SPECIAL_NAMES].sort())
      for (const [name, id] of claims) assert.equal((await fixture.store.release(name, id)).status, 'released', JSON.stringify(name))
      assert.deepEqual(await fixture.peer.query({}), { held: [], pending: [] })
    },
  },
  {
    name: 'queues, notifies and releases waiters for any lock name',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      for (const name of SPECIAL_NAMES) {
        const first = await local.claimGranted(name)
        const next = await remote.claimQueued(name)
        const waiters = (await fixture.getWaiters(name)).map((record) => [record.name, record.id])
        assert.deepEqual(waiters, [[name, next.id]])
        await fixture.store.release(name, first.id)
        await remote.acceptGrant(next)
        assert.equal(await fixture.peer.forceRelease(name), 1)
      }
      assert.deepEqual(await fixture.peer.query({}), { held: [], pending: [] })
    },
  },
  {
    name: 'stores info unchanged, even if it is empty or contains special characters',
    async run(fixture) {
      const session = await fixture.openSession()
      const infos = ['', ' ', '{}', 'a\0b', '\n', '%s %d {0} \\', 'é😀'.repeat(200), JSON.stringify({ label: '__proto__ \0 \n "' })]
      for (const claim of [{}, READER]) {
        for (const info of infos) {
          const name = JSON.stringify([claim, info])
          const { id } = await session.claimGranted(name, { ...claim, info })
          await session.claimQueued(name, { info })
          await session.claimQueued(name, { ...claim, info })
          await fixture.store.renew(name, id, 2 * LONG_LEASE_MS)
          const { held, pending } = await fixture.peer.query({ name })
          const storedInfos = [...held, ...pending].map((record) => record.info)
          assert.deepEqual(storedInfos, [info, info, info])
        }
      }
    },
  },
]
