import { expect, test } from 'vitest'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { collectEvents, useLocksmiths } from '../../support/locksmiths.js'

const openLocksmith = useLocksmiths()

test("close() reports an owner's lock as dropped, and leaves it in the store", async () => {
  const store = new TestStore({ clock: new FakeClock(0) })
  const [locksmith, other] = [openLocksmith({ store }), openLocksmith({ store })]
  const lock = await locksmith.acquire('a', { owner: 'job', ttlMs: 30_000 })

  expect(await collectEvents('halocksmith:dropped', async () => lock[Symbol.asyncDispose]())).toEqual([])
  expect(await collectEvents('halocksmith:dropped', () => locksmith.close())).toMatchObject([{ name: 'a' }])
  expect((await other.query()).held).toMatchObject([{ name: 'a', owner: 'job' }])
})
