// Unit tests that depend on the order of callbacks.

import assert from 'node:assert/strict'
import halocksmith, { createLocksmith } from 'halocksmith'
import { MemoryStore } from 'halocksmith/memory'
import { FakeClock, TestStore } from 'halocksmith/testing'

const clock = new FakeClock()
for (const store of [new TestStore({ clock }), new MemoryStore({ clock })]) {
  const [first, second] = [createLocksmith({ store }), createLocksmith({ store })]
  const events: string[] = []
  const held = await first.acquire('import')
  const waiting = second.using('import', () => events.push('started'))
  await clock.advance(3_000)
  await held.release()
  assert.deepEqual(events, ['started'])
  await waiting

  const lock = halocksmith({ store, timeout: 60 })
  const called = new Promise((resolve) => lock('export', resolve))
  await clock.advance(61_000)
  assert.equal(await called, null)
  assert.deepEqual((await first.query()).held, [])
}
console.log('ok')
