import { expect, onTestFinished, test } from 'vitest'
import { createLocksmith, onLockEvent } from '../../../../src/index.js'
import { TestStore } from '../../../../src/testing/index.js'

test('a signal that aborts between the grant and the callback aborts the signal of the leader', async () => {
  await using locksmith = createLocksmith({ store: new TestStore() })
  const controller = new AbortController()
  onTestFinished(onLockEvent('halocksmith:granted', () => controller.abort()))
  const wasAborted: boolean[] = []
  await locksmith.lead('a', { signal: controller.signal }, ({ signal }) => void wasAborted.push(signal.aborted))
  expect(wasAborted).toEqual([true])
})
