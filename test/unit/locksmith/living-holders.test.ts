import { expect, test } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { eventsOf } from '../../support/locksmiths.js'
import { openDocuments } from '../../support/store/documents.js'
import { eventually } from '../../support/util/until.js'

/** On a store that sees when a process ends, a lock lasts as long as its holder's. */

const make = () => {
  const { clock, store } = openDocuments()
  return { clock, locksmith: createLocksmith({ store }), another: createLocksmith({ store }) }
}

test('who waits for long is told so', async () => {
  const { clock, locksmith, another } = make()
  const messages = await eventsOf('halocksmith:warning', async () => {
    const held = await another.acquire('a')
    const claim = locksmith.acquire('a')
    await clock.advance(60_000)
    await held.release()
    await (await claim).release()
  })
  expect(messages).toMatchObject([{ code: 'WAITING', message: expect.stringMatching(/ \(until it releases it or ends\)$/) }])
})

test('one that is passed on has a lease, and then lasts as long as the process that restores it', async () => {
  const { locksmith, another } = make()
  const endOf = async () => (await another.query({ name: 'a' })).held[0]?.expiresInMs
  const lock = await locksmith.acquire('a')
  expect(await endOf()).toBe(Number.POSITIVE_INFINITY)
  const text = lock.serialize()
  expect(lock.remainingMs).toBeGreaterThan(25_000)
  await eventually(async () => expect(await endOf()).toBeLessThanOrEqual(30_000))
  const restored = await another.restore(text)
  expect(await endOf()).toBe(Number.POSITIVE_INFINITY)
  await restored.release()
})
