// A watchdog can tell a backlog of short jobs from a stuck holder, and the jobs run in the order of their calls.

import assert from 'node:assert/strict'
import { createLocksmith } from 'halocksmith'
import { FakeClock, TestStore } from 'halocksmith/testing'

const JOB_MS = 1_000
const clock = new FakeClock()
const store = new TestStore({ clock })
const [worker, watchdog] = [createLocksmith({ store, onWarning() {} }), createLocksmith({ store })]
const started: number[] = []
const indexes = Array.from({ length: 30 }, (_, index) => index)
const jobs = indexes.map((index) =>
  worker.using('backlog', () => {
    started.push(index)
    return new Promise<void>((resolve) => void clock.after(JOB_MS, resolve))
  }),
)

for (const _ of indexes) {
  await clock.advance(JOB_MS)
  const { held } = await watchdog.query({ name: 'backlog' })
  for (const { heldMs = 0 } of held) assert.ok(heldMs <= 5_000 + JOB_MS, `held for ${heldMs} ms`)
}
await clock.advance(JOB_MS)
await Promise.all(jobs)
assert.deepEqual(started, indexes)
await Promise.all([worker.close(), watchdog.close()])
console.log('ok')
