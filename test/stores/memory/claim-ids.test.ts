import { expect, onTestFinished, test } from 'vitest'
import { MemoryStore } from '../../../src/memory.js'
import { createRequest } from '../../support/store/claims.js'

test("a late release does not affect a holder whose id starts with the earlier claim's id", async () => {
  const store = new MemoryStore()
  onTestFinished(() => store.close())
  await store.acquire(createRequest('a.10'))

  expect(await store.release('k', 'a.1')).toEqual({ status: 'absent' })
  expect(await store.release('k', 'a.10')).toEqual({ status: 'released' })
})
