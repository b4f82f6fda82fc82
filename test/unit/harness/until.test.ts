import { expect, test } from 'vitest'
import { eventually, until } from '../../support/util/until.js'

test('resolves to the value as soon as it is truthy', async () => {
  let calls = 0
  await expect(until(() => ++calls > 3 && calls, { intervalMs: 1 })).resolves.toBe(4)
})

test('accepts an async condition', async () => {
  await expect(until(async () => 'there')).resolves.toBe('there')
})

test('reports the description and the last value on timeout', async () => {
  const timingOut = until(() => 0, { timeoutMs: 5, intervalMs: 1, description: 'a waiter' })
  await expect(timingOut).rejects.toThrow('timed out after 5 ms: a waiter; last value: 0')
})

test('rejects immediately if the condition throws', async () => {
  await expect(until(() => Promise.reject(new Error('broken')))).rejects.toThrow('broken')
})

test('eventually() resolves to the return value of the assertion', async () => {
  let tries = 0
  const assertion = () => {
    if (++tries < 3) throw new Error('not yet')
    return tries
  }
  await expect(eventually(assertion, { intervalMs: 1 })).resolves.toBe(3)
})

test('eventually() rejects with the last error on timeout', async () => {
  const lastError = new Error('one waiter, not two')
  const failing = eventually(() => Promise.reject(lastError), { timeoutMs: 5, intervalMs: 1, description: 'two waiters' })
  await expect(failing).rejects.toMatchObject({
    message: 'timed out after 5 ms: two waiters; last error: one waiter, not two',
    cause: lastError,
  })
})
