import { describe, expect, test, vi } from 'vitest'
import { createLocksmith, isLockError } from '../../src/index.js'
import { FakeClock, TestStore } from '../../src/testing/index.js'
import { findCodeBlocks } from '../support/doc-examples.js'
import { getGuideExample } from '../support/guides.js'
import { getRejection } from '../support/locksmiths.js'

// The examples of docs/failing-open.md, as they are written there.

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

describe('failing fast', () => {
  const example = getGuideExample('failing-open', 'Failing fast in an outage')
  const acquire = new Function(`return async (locksmith, name) => { ${example} return lock }`)()

  test('rejects in an outage long before waitMs has elapsed', async () => {
    const { clock, store, locksmith } = createFixture()
    const onRejected = vi.fn()
    await store.disconnect()
    acquire(locksmith, 'report').catch(onRejected)
    await clock.advance(10_000)
    expect(onRejected).toHaveBeenCalledExactlyOnceWith(expect.objectContaining({ code: 'LOCK_UNAVAILABLE' }))
  })

  test('takes a free lock, and waits for a busy one', async () => {
    const { clock, store, locksmith } = createFixture()
    const holder = await acquire(createLocksmith({ store }), 'report')
    const request = acquire(locksmith, 'report')
    await clock.advance(50_000)
    await holder.release()
    expect(await (await request).release()).toMatchObject({ released: true })
  })
})
