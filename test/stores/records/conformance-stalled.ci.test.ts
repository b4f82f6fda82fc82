import { expect, test } from 'vitest'
import { openMemoryBackend } from './memory-records.js'
import { virtualSuite } from './virtual-suite.js'

/** Longer than the `waiterLifeMs` of the suite. */
const STALL_MS = 3_000

test.each([1, 2, 3, 4, 5, 6, 7])('"notifies the only waiter once" passes if its waiters expire after write %i', async (stalledWrite) => {
  let writeCount = 0
  const cases = virtualSuite((database) => {
    const backend = openMemoryBackend(database)
    return {
      ...backend,
      async write(...args) {
        const result = await backend.write(...args)
        if (++writeCount === stalledWrite) await new Promise((resolve) => setTimeout(resolve, STALL_MS))
        return result
      },
    }
  })
  await cases.find(({ name }) => name.includes('notifies the only waiter once'))?.run()
  expect(writeCount).toBeGreaterThan(stalledWrite)
})
