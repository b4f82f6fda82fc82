import { expect, test } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import { MemoryStore } from '../../../src/memory.js'
import { useFileLocksmiths } from '../../support/file/locks.js'
import { createTempDir } from '../../support/file/temp-dir.js'

/** The SQLite store replies without an I/O event, so calling it in a loop must not starve the event loop. */

const makeLocksmith = useFileLocksmiths()

/** Resolves to whether a timer fires while `call` runs in a tight loop. */
async function timerFiresDuring(call: () => Promise<unknown>): Promise<boolean> {
  const endMs = performance.now() + 30_000
  let hasFired = false
  setTimeout(() => {
    hasFired = true
  }, 20)
  while (!hasFired && performance.now() < endMs) await call()
  return hasFired
}

test.each<[string, (locksmith: Locksmith) => Promise<unknown>]>([
  ['using', (locksmith) => locksmith.using('k', () => {})],
  ['tryUsing', (locksmith) => locksmith.tryUsing('k', () => {})],
  ['tryUsing on a busy lock', (locksmith) => locksmith.tryUsing('busy', () => {})],
])('calling %s in a loop does not starve timers and signals', async (_what, call) => {
  const dir = createTempDir()
  await makeLocksmith(dir).acquire('busy')
  const locksmith = makeLocksmith(dir)
  expect(await timerFiresDuring(() => call(locksmith))).toBe(true)
})

test('calling using in a loop on a MemoryStore does not starve timers', async () => {
  const locksmith = createLocksmith({ store: new MemoryStore() })
  expect(await timerFiresDuring(() => locksmith.using('k', () => {}))).toBe(true)
  await locksmith.close()
})
