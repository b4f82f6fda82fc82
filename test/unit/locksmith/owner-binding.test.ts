import { expect, test } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { collectEvents } from '../../support/locksmiths.js'
import { openDocumentStore } from '../../support/store/documents.js'
import { eventually } from '../../support/util/until.js'

/** On a store that detects process exit, a lock lasts as long as the holder's process. */

const createFixture = () => {
  const { clock, store } = openDocumentStore()
  return { clock, locksmith: createLocksmith({ store }), another: createLocksmith({ store }) }
}

test('the slow-wait warning says that the lock lasts until its holder releases it or exits', async () => {
  const { clock, locksmith, another } = createFixture()
  const messages = await collectEvents('halocksmith:warning', async () => {
    const held = await another.acquire('a')
    const claim = locksmith.acquire('a')
    await clock.advance(60_000)
    await held.release()
    await (await claim).release()
  })
  expect(messages).toMatchObject([{ code: 'WAITING', message: expect.stringMatching(/ \(until it releases the lock or exits\)$/) }])
})

test('a serialized lock has a lease until it is restored, and is then bound to the restoring process', async () => {
  const { locksmith, another } = createFixture()
  const getExpiresInMs = async () => (await another.query({ name: 'a' })).held[0]?.expiresInMs
  const lock = await locksmith.acquire('a')
  expect(await getExpiresInMs()).toBe(Number.POSITIVE_INFINITY)
  const serialized = lock.serialize()
  expect(lock.remainingMs).toBeGreaterThan(25_000)
  await eventually(async () => expect(await getExpiresInMs()).toBeLessThanOrEqual(30_000))
  const restored = await another.restore(serialized)
  expect(await getExpiresInMs()).toBe(Number.POSITIVE_INFINITY)
  await restored.release()
})

test('a lock with an owner is not bound to the process that waited for it', async () => {
  const { clock, locksmith, another } = createFixture()
  const first = await another.acquire('a')
  const waiting = locksmith.acquire('a', { owner: 'run 1', ttlMs: 60_000 })
  await clock.advance(1)
  await first.release()
  await clock.advance(1)
  await waiting
  await locksmith.close()
  expect((await another.query({ name: 'a' })).held).toMatchObject([{ owner: 'run 1', expiresInMs: expect.closeTo(60_000, -1) }])
})
