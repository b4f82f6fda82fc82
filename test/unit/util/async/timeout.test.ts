import { expect, test, vi } from 'vitest'
import { FakeClock } from '../../../../src/testing/fake-clock.js'
import { waitAtMost } from '../../../../src/util/async/timeout.js'

test('waitAtMost resolves at the limit if the promise is still pending', async () => {
  const clock = new FakeClock()
  const resolved = vi.fn()
  void waitAtMost(100, clock, new Promise(() => {})).then(resolved)
  await clock.advance(99)
  expect(resolved).not.toHaveBeenCalled()
  await clock.advance(1)
  expect(resolved).toHaveBeenCalledWith(undefined)
})

test.each([
  ['resolves', () => Promise.resolve('value')],
  ['rejects', () => Promise.reject(new Error('failed'))],
])('waitAtMost resolves and cancels its timer when the promise %s', async (_, createPromise) => {
  const clock = new FakeClock()
  await expect(waitAtMost(100, clock, createPromise())).resolves.toBeUndefined()
  expect(clock.pending).toBe(0)
})
