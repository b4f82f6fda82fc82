import { expect, test, vi } from 'vitest'
import { lazy, preloadInJest } from '../../../src/util/lazy.js'

test.each([
  { workerId: '1', loads: 1 },
  { workerId: undefined, loads: 0 },
])('preloads a module only under Jest: JEST_WORKER_ID is $workerId', ({ workerId, loads }) => {
  vi.stubEnv('JEST_WORKER_ID', workerId)
  const load = vi.fn()
  lazy(load)
  preloadInJest()
  expect(load).toHaveBeenCalledTimes(loads)
})
