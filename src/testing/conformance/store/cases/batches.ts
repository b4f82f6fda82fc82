/** Conformance cases for requests on many names at once. A store may combine them into one write, of which only a part succeeds. */

import assert from 'node:assert/strict'
import type { StoreCase, StoreFixture } from '../fixture.js'
import { LONG_LEASE_MS, type TestSession } from '../session.js'

/** More than fit into one write of a record store. */
const MANY_NAMES = 150

/** Which names of a batch another process changes first. */
const SUBSETS: Record<string, (name: string, index: number, names: readonly string[]) => boolean> = {
  first: (_, index) => index === 0,
  last: (_, index, names) => index === names.length - 1,
  odd: (_, index) => index % 2 === 1,
  all: () => true,
}

/** Returns names in ascending order. */
export function createNames(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, index) => `${prefix}:${`${index}`.padStart(4, '0')}`)
}

/** Tries to acquire all names at once, and resolves to those that were granted. */
async function tryAcquireAll(session: TestSession, names: readonly string[]): Promise<string[]> {
  // A store that has just read the server's clock may write without reading first, so that only the write's condition protects a holder.
  await session.store.query({ name: 'unused' })
  const claims = await Promise.all(names.map((name) => session.claim(name, { queue: false })))
  return claims.filter(({ reply }) => reply.status === 'granted').map(({ request }) => request.name)
}

/** Acquires and releases the names, after which the session's store may remember them as free. */
async function useOnce(session: TestSession, names: readonly string[]): Promise<void> {
  await Promise.all(names.map(async (name) => session.store.release(name, (await session.claimGranted(name)).id)))
}

/** @param usedCount how many of the six names the store has used before */
async function checkPartlyHeld(fixture: StoreFixture, usedCount: number): Promise<void> {
  const [local, remote] = await fixture.openSessionPair()
  for (const [prefix, isHeld] of Object.entries(SUBSETS)) {
    const names = createNames(prefix, 6)
    const held = names.filter(isHeld)
    await useOnce(local, names.slice(0, usedCount))
    await Promise.all(held.map((name) => remote.claimGranted(name)))
    const free = names.filter((name) => !held.includes(name))
    const granted = await tryAcquireAll(local, names)
    assert.deepEqual(granted, free, `the free names are [${free}], but the store granted [${granted}]`)
    assert.deepEqual(await tryAcquireAll(remote, names), [], 'no name may be granted a second time')
  }
}

export const batchCases: StoreCase[] = [
  {
    name: 'grants, renews and releases many names at once',
    async run(fixture) {
      const session = await fixture.openSession()
      const claims = await Promise.all(createNames('many', MANY_NAMES).map((name) => session.claimGranted(name)))
      const renewals = await Promise.all(claims.map(({ request, id }) => fixture.store.renew(request.name, id, 2 * LONG_LEASE_MS)))
      for (const { status } of renewals) assert.equal(status, 'held', 'every granted lock must be renewable')
      const releases = await Promise.all(claims.map(({ request, id }) => fixture.peer.release(request.name, id)))
      for (const { status } of releases) assert.equal(status, 'released', 'another process must find every granted lock')
      assert.equal((await fixture.peer.query({})).held.length, 0, 'every released lock must be free')
    },
  },
  { name: 'grants only the free ones of several new names', run: (fixture) => checkPartlyHeld(fixture, 0) },
  { name: 'grants only the free ones of several used names', run: (fixture) => checkPartlyHeld(fixture, 6) },
  { name: 'grants only the free ones of a mix of new and used names', run: (fixture) => checkPartlyHeld(fixture, 3) },
  {
    name: 'reports every forced release when another process has renewed some of the locks',
    async run(fixture) {
      const session = await fixture.openSession()
      const names = createNames('forced', 6)
      const claims = await Promise.all(names.map((name) => session.claimGranted(name)))
      await Promise.all(claims.slice(3).map(({ request, id }) => fixture.peer.renew(request.name, id, 2 * LONG_LEASE_MS)))
      assert.deepEqual(await Promise.all(names.map((name) => fixture.store.forceRelease(name))), [1, 1, 1, 1, 1, 1])
      assert.deepEqual((await fixture.peer.query({})).held, [])
    },
  },
  {
    name: 'grants no name twice when two processes request the same names at once',
    async run(fixture) {
      const sessions = await fixture.openSessionPair()
      const names = createNames('race', 20)
      for (let round = 0; round < 4; round++) {
        // With a name of its own, neither batch fails as a whole.
        const granted = (await Promise.all(sessions.map((session) => tryAcquireAll(session, [...names, session.name])))).flat()
        assert.equal(new Set(granted).size, granted.length, 'a name was granted to both processes')
        await Promise.all(granted.map((name) => fixture.store.forceRelease(name)))
      }
    },
  },
]
