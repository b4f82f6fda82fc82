/** Conformance cases for more data than fits into a small column, or into one page of a reply. */

import assert from 'node:assert/strict'
import { assertNotRefused, needs, READER, type StoreCase } from '../fixture.js'
import { createNames } from './batches.js'
import { ACCEPT_CACHED_RESULT, readCachedResult } from './cached-results.js'

/** More than a record store scans at once. */
const MANY_LOCKS = 520
/** The limits of `metadata`, and of a result of `once()`. */
const INFO_BYTES = 4_096
const RESULT_BYTES = 1_048_576

/** A store that has lost a part of a value usually fails to parse the rest. */
function withLargeState<T>(work: () => Promise<T>): Promise<T> {
  return work().catch((error) => assert.fail(`the store must keep a large state unchanged: ${error}`))
}

export const sizeCases: StoreCase[] = [
  {
    name: 'query returns each of several hundred locks once',
    async run(fixture) {
      const session = await fixture.openSession()
      const names = createNames('page', MANY_LOCKS)
      // The order of creation must not pass for the order of the names.
      const claims = await Promise.all(['a', ...names, 'z'].reverse().map((name) => session.claimGranted(name)))
      // A free name must not shorten its page.
      await fixture.store.release('page:', (await session.claimGranted('page:')).id)
      const found = (await fixture.peer.query({ prefix: 'page:' })).held.map(({ name }) => name)
      assert.equal(found.length, names.length, `query returned ${found.length} of ${names.length} locks`)
      assert.deepEqual(found.sort(), names)
      await Promise.all(claims.map(({ request, id }) => fixture.store.release(request.name, id)))
    },
  },
  {
    name: 'distinguishes names that are long after escaping',
    async run(fixture) {
      const session = await fixture.openSession()
      const names = createNames('\u0001'.repeat(400), 2)
      for (const name of names) await assertNotRefused(() => session.claimGranted(name))
      assert.deepEqual((await fixture.peer.query({})).held.map(({ name }) => name).sort(), names, 'query must return both names unchanged')
    },
  },
  {
    name: 'keeps many holders with the largest info',
    async run(fixture) {
      const session = await fixture.openSession()
      const infos = createNames('reader', 24).map((label) => label.padEnd(INFO_BYTES, '.'))
      const holders = await withLargeState(async () => {
        await Promise.all(infos.map((info) => session.claimGranted('large', { ...READER, info })))
        return fixture.getHolders('large')
      })
      assert.ok(`${holders.map(({ info }) => info).sort()}` === `${infos}`, 'query must return every holder with its info unchanged')
      await fixture.assertHeld('large')
    },
  },
  {
    name: 'returns several results of 1 MiB at once',
    skip: needs('cachesResults'),
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const names = createNames('result', 3)
      const toText = (name: string) => name.padStart(RESULT_BYTES, 'r')
      await withLargeState(async () => {
        for (const name of names) {
          const { id } = await local.claimGranted(name, ACCEPT_CACHED_RESULT)
          await fixture.store.release(name, id, { outcome: { text: toText(name), keepMs: 60_000 } })
        }
        const texts = await Promise.all(names.map((name) => readCachedResult(remote, name)))
        for (const [index, name] of names.entries()) assert.ok(texts[index] === toText(name), `the result of ${name} is missing or changed`)
      })
      const forgotten = await Promise.all(names.map((name) => fixture.peer.forget?.(name)))
      assert.deepEqual(forgotten, [true, true, true], 'forget must find every result')
    },
  },
]
