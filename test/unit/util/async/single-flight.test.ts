import { expect, test, vi } from 'vitest'
import { singleFlight } from '../../../../src/util/async/single-flight.js'

test('shares one run among concurrent calls, and runs again after it has resolved', async () => {
  let runs = 0
  const run = singleFlight(async () => ++runs)
  expect(await Promise.all([run(), run()])).toEqual([1, 1])
  expect(await run()).toBe(2)
})

test('shares a rejection, and runs again after it', async () => {
  const reason = new Error('failed')
  const run = singleFlight(vi.fn<() => Promise<string>>().mockRejectedValueOnce(reason).mockResolvedValue('ok'))
  expect(await Promise.allSettled([run(), run()])).toEqual(Array(2).fill({ status: 'rejected', reason }))
  expect(await run()).toBe('ok')
})

test('passes on the arguments of the call that starts a run', async () => {
  const run = singleFlight(async (text: string) => text)
  expect(await Promise.all([run('first'), run('second')])).toEqual(['first', 'first'])
  expect(await run('third')).toBe('third')
})
