import { expect, test } from 'vitest'
import { EXCLUSIVE } from '../../../src/locks/mutex.js'
import type { AcquireOptions } from '../../../src/options/acquire.js'
import { clock, FIRST_TOKEN, grantedReply, heldReply, lockManager, store } from '../../support/acquire/lock-manager-fixture.js'
import { expectNoTimer } from '../../support/lease/timers.js'
import { getRejection } from '../../support/locksmiths.js'
import { flushPromises, refusedFailure, unreachableFailure } from '../../support/store/fake-store.js'
import { until } from '../../support/util/until.js'

/** A lock on several names has one fencing token, which the store must confirm for each name before the caller sees it. */

const LARGER_TOKEN = FIRST_TOKEN + 5_000

async function grantNext(fencingToken: number): Promise<void> {
  await until(() => store.pending.length > 0)
  await store.take('acquire').reply({ ...grantedReply(), fencingToken })
}

/** Grants "a", and "b" with a larger token. Returns the request that confirms that token for "a". */
async function grantBoth(options: AcquireOptions = {}) {
  const released: string[] = []
  store.autoReply('release', (name) => {
    released.push(name)
    return { status: 'released' }
  })
  const acquiring = lockManager.acquire(['a', 'b'], EXCLUSIVE, options)
  acquiring.catch(() => {})
  await grantNext(FIRST_TOKEN)
  await grantNext(LARGER_TOKEN)
  return { acquiring, confirmation: store.take('renew'), released }
}

test('resolves only after the store has the largest token for the other names', async () => {
  const { acquiring, confirmation } = await grantBoth({ minReplicas: 1 })
  expect(confirmation.args).toEqual(['a', `${store.session}.1`, 1, { fencingToken: LARGER_TOKEN, info: expect.any(String) }, 1])
  expect(await Promise.race([acquiring, flushPromises()])).toBeUndefined()
  await confirmation.reply(heldReply(0))
  expect(await acquiring).toMatchObject({ fencingToken: LARGER_TOKEN, state: 'held' })
  expect(store.pending).toEqual([])
})

test('rejects and releases all names if the store has lost one', async () => {
  const { acquiring, confirmation, released } = await grantBoth()
  await confirmation.reply({ status: 'lost' })
  expect(await getRejection(acquiring)).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'a', cause: { code: 'LOCK_LOST' } })
  expect(released).toContain('b')
  await expectNoTimer(clock)
})

test('retries while the store is unreachable', async () => {
  const { acquiring, confirmation } = await grantBoth()
  await confirmation.fail(unreachableFailure())
  await clock.advance(1_000)
  await store.take('renew').reply(heldReply(0))
  expect((await acquiring).fencingToken).toBe(LARGER_TOKEN)
})

test.each([
  ['is unreachable during a single attempt', { waitMs: 0 }, unreachableFailure('no reply')],
  ['refuses the request', {}, refusedFailure('no rights')],
])('rejects and releases all names if the store %s', async (_, options, failure) => {
  const { acquiring, confirmation, released } = await grantBoth(options)
  await confirmation.fail(failure)
  const message = `Failed to acquire lock "a": ${failure.message}`
  expect(await getRejection(acquiring)).toMatchObject({ code: 'LOCK_UNAVAILABLE', message })
  expect(released).toEqual(['a', 'b'])
})

test.each([
  ['waitMs has elapsed', { waitMs: 500 }, 'no connection'],
  ['a lease has expired', { ttlMs: 500 }, 'was lost'],
])('stops retrying when %s', async (_, options, reason) => {
  const { acquiring, confirmation } = await grantBoth(options)
  store.autoReply('renew', () => {
    throw unreachableFailure()
  })
  await confirmation.fail(unreachableFailure())
  await clock.advance(1_000)
  expect(await getRejection(acquiring)).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining(reason) })
  await expectNoTimer(clock)
})

test('rejects without waiting for the confirmation when the signal aborts', async () => {
  const controller = new AbortController()
  const { acquiring, released } = await grantBoth({ signal: controller.signal })
  controller.abort('reason')
  expect(await getRejection(acquiring)).toBe('reason')
  expect(released).toEqual(['a', 'b'])
})

test('rejects with LOCK_CLOSED if the locksmith closes before the confirmation', async () => {
  const { acquiring, confirmation } = await grantBoth()
  await lockManager.close()
  await confirmation.reply(heldReply(0))
  expect(await getRejection(acquiring)).toMatchObject({ code: 'LOCK_CLOSED' })
})

test('raises the token of an enclosing lock only after the store has confirmed it for all names of that lock', async () => {
  store.autoReply('release', () => ({ status: 'released' }))
  const running = lockManager.run(['a', 'b'], EXCLUSIVE, { reentrant: true }, async (outer) => {
    const nested = lockManager.acquire(['a', 'c'], EXCLUSIVE, { reentrant: true })
    await grantNext(LARGER_TOKEN)
    const confirmations = [store.take('renew'), store.take('renew')]
    expect(confirmations.map(({ args: [name] }) => name)).toEqual(['a', 'b'])
    for (const confirmation of confirmations) {
      expect(outer.fencingToken).toBe(FIRST_TOKEN)
      await confirmation.reply(heldReply(0))
    }
    const inner = await nested
    expect([outer.fencingToken, inner.fencingToken]).toEqual([LARGER_TOKEN, LARGER_TOKEN])
    await inner.release()
  })
  await grantNext(FIRST_TOKEN)
  await grantNext(FIRST_TOKEN)
  await running
})

test('restore() confirms the largest token for the names that have a smaller one', async () => {
  const part = { id: 'AAAAAAAAAAAAAAAAAAAAAA.1', ttlMs: 30_000, autoExtend: true }
  const locks = [
    { ...part, name: 'a', fencingToken: FIRST_TOKEN },
    { ...part, name: 'b', fencingToken: LARGER_TOKEN, id: 'AAAAAAAAAAAAAAAAAAAAAA.2' },
  ]
  const sentTokens: unknown[] = []
  store.autoReply('renew', (_name, _id, ttlMs, holder) => {
    // A verification of each name comes first.
    if (ttlMs > 1) sentTokens.push(holder?.fencingToken)
    return heldReply()
  })
  const lock = await lockManager.restore(JSON.stringify({ version: 1, locks }))
  expect([lock.fencingToken, sentTokens]).toEqual([LARGER_TOKEN, [LARGER_TOKEN, undefined]])
})
