import { beforeEach, describe, expect, test } from 'vitest'
import { releaseWithRetry } from '../../../src/store/release-with-retry.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import { FakeStore, refusedFailure, unreachableFailure } from '../../support/store/fake-store.js'

let clock: FakeClock
let store: FakeStore

beforeEach(() => {
  clock = new FakeClock()
  store = new FakeStore()
})

test.each(['released', 'absent'] as const)('reports %s as certain if the first attempt gets a reply', async (status) => {
  const releasing = releaseWithRetry(store, clock, 'a', 's.1', clock.now() + 1_000, { withdraw: true })
  const request = store.take('release')
  expect(request.args).toEqual(['a', 's.1', { withdraw: true }])
  await request.reply({ status })
  await expect(releasing).resolves.toEqual({ status, isInDoubt: false })
  expect(clock.pending).toBe(0)
})

test('reports the result as uncertain after an attempt without a reply', async () => {
  const releasing = releaseWithRetry(store, clock, 'a', 's.1', clock.now() + 1_000)
  await store.take('release').fail(unreachableFailure())
  await clock.advance(200)
  await store.take('release').reply({ status: 'absent' })
  await expect(releasing).resolves.toEqual({ status: 'absent', isInDoubt: true })
})

test('stops at the deadline, but makes one attempt even if the deadline has already passed', async () => {
  const releasing = releaseWithRetry(store, clock, 'a', 's.1', clock.now() - 1)
  await store.take('release').fail(unreachableFailure())
  await clock.advance(50)
  await expect(releasing).resolves.toEqual({ status: 'unanswered', isInDoubt: true })
  expect(store.pending).toEqual([])
  expect(clock.pending).toBe(0)
})

describe('does not retry a permanent error', () => {
  test.each([
    ['a store failure of kind refused', refusedFailure()],
    ['any other error', new TypeError('x')],
  ])('%s', async (_, error) => {
    const releasing = expect(releaseWithRetry(store, clock, 'a', 's.1', clock.now() + 1_000)).rejects.toBe(error)
    await store.take('release').fail(error)
    await releasing
    await clock.advance(2_000)
    expect(store.pending).toEqual([])
  })
})

describe('when the server rejects the cached result', () => {
  const outcome = { text: 'r1', keepMs: 1_000 }

  test.each(['released', 'absent'] as const)('releases the lock without the result: %s', async (status) => {
    const releasing = releaseWithRetry(store, clock, 'a', 's.1', clock.now() + 1_000, { keepMs: 5, outcome })
    await store.take('release').fail(refusedFailure())
    const retry = store.take('release')
    expect(retry.args).toEqual(['a', 's.1', { keepMs: 5 }])
    await retry.reply({ status })
    // The script may have released the lock before it failed.
    await expect(releasing).resolves.toEqual({ status, isInDoubt: true, resultFailure: refusedFailure(), hasFallback: false })
  })

  test.each([true, false])('tries the fallback of the result first; accepted: %s', async (isAccepted) => {
    const options = { outcome: { ...outcome, fallbackText: 'x' } }
    const releasing = releaseWithRetry(store, clock, 'a', 's.1', clock.now() + 1_000, options)
    await store.take('release').fail(refusedFailure())
    const retry = store.take('release')
    expect(retry.args[2]).toEqual({ outcome: { text: 'x', keepMs: 1_000 } })
    if (!isAccepted) await retry.fail(refusedFailure())
    await (isAccepted ? retry : store.take('release')).reply({ status: 'released' })
    await expect(releasing).resolves.toMatchObject({ status: 'released', hasFallback: isAccepted })
  })

  test('rejects with the original error if the release also fails without the result', async () => {
    const error = refusedFailure()
    const releasing = expect(releaseWithRetry(store, clock, 'a', 's.1', clock.now() + 1_000, { outcome })).rejects.toBe(error)
    await store.take('release').fail(error)
    await store.take('release').fail(refusedFailure())
    await releasing
  })
})
