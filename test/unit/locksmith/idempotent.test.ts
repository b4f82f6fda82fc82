import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { expect, onTestFinished, test, vi } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { getRejection } from '../../support/locksmiths.js'

/** The events of a request with the option `idempotent`. */

function listen(event: string, listener: (message: unknown) => void): void {
  subscribe(event, listener)
  onTestFinished(() => void unsubscribe(event, listener))
}

test('a request that is aborted between two of its names publishes the abort, and holds neither', async () => {
  const locksmith = createLocksmith({ store: new TestStore({ clock: new FakeClock() }) })
  onTestFinished(() => locksmith.close())
  const [controller, reason, onUngranted] = [new AbortController(), new Error('canceled'), vi.fn()]
  listen('halocksmith:granted', () => controller.abort(reason))
  listen('halocksmith:ungranted', (message) => onUngranted(message))
  const options = { owner: 'run-1', ttlMs: 60_000, idempotent: true, signal: controller.signal }
  expect(await getRejection(locksmith.acquire(['a', 'b'], options))).toBe(reason)
  expect(onUngranted).toHaveBeenCalledExactlyOnceWith(expect.objectContaining({ reason: 'aborted', error: reason }))
  expect((await locksmith.query()).held).toEqual([])
})
