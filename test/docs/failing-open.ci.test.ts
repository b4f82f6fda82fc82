import { expect, test, vi } from 'vitest'
import { createLocksmith, isLockError } from '../../src/index.js'
import { FakeClock, TestStore } from '../../src/testing/index.js'
import { findCodeBlocks } from '../support/doc-examples.js'
import { getRejection } from '../support/locksmiths.js'

// The function in docs/failing-open.md, as it is written there.

const [source] = findCodeBlocks().flatMap(({ code }) => code.match(/^async function usingIfAvailable[\s\S]*?^}/m) ?? [])

function createFixture() {
  const clock = new FakeClock()
  const store = new TestStore({ clock })
  const locksmith = createLocksmith({ store })
  const log = vi.fn()
  const create = new Function('locksmith', 'isLockError', 'console', `return ${source}`)
  const usingIfAvailable: (name: string, work: () => unknown) => Promise<unknown> = create(locksmith, isLockError, { error: log })
  return { clock, store, locksmith, log, usingIfAvailable }
}

test('runs the work once without a lock if the store is unreachable', async () => {
  const { clock, store, log, usingIfAvailable } = createFixture()
  const work = vi.fn(() => 'done')
  await store.disconnect()
  const result = usingIfAvailable('outer', work)
  await clock.advance(10_000)
  expect([await result, work.mock.calls.length, log.mock.calls.length]).toEqual(['done', 1, 1])
})

test('does not repeat the work if a lock inside it is unavailable', async () => {
  const { clock, store, locksmith, usingIfAvailable } = createFixture()
  const work = vi.fn(async () => {
    await store.disconnect()
    await locksmith.using('inner', { waitMs: 1_000 }, () => {})
  })
  const error = getRejection(usingIfAvailable('outer', work))
  await clock.advance(60_000)
  expect(await error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'inner' })
  expect(work).toHaveBeenCalledTimes(1)
})
