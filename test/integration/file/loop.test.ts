import { expect, test } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import { MemoryStore } from '../../../src/memory.js'
import { useFolders } from '../../support/file/locks.js'
import { tempFolder } from '../../support/file/sqlite.js'

/** A file answers at once, without an event: whoever asks it in a loop must not keep the rest of the program waiting. */

const makeLocksmith = useFolders()

/** Whether a timer fires while a program does nothing else. */
async function hearsTimers(call: () => Promise<unknown>): Promise<boolean> {
  const endMs = performance.now() + 30_000
  let isTold = false
  setTimeout(() => {
    isTold = true
  }, 20)
  while (!isTold && performance.now() < endMs) await call()
  return isTold
}

test.each<[string, (locksmith: Locksmith) => Promise<unknown>]>([
  ['using', (locksmith) => locksmith.using('k', () => {})],
  ['tryUsing', (locksmith) => locksmith.tryUsing('k', () => {})],
  ['tryUsing, of a busy lock,', (locksmith) => locksmith.tryUsing('busy', () => {})],
])('a program that calls %s in a loop goes on hearing of timers and signals', async (_what, call) => {
  const folder = tempFolder()
  await makeLocksmith(folder).acquire('busy')
  const locksmith = makeLocksmith(folder)
  expect(await hearsTimers(() => call(locksmith))).toBe(true)
})

test('so does one whose locks are in memory', async () => {
  const locksmith = createLocksmith({ store: new MemoryStore() })
  expect(await hearsTimers(() => locksmith.using('k', () => {}))).toBe(true)
  await locksmith.close()
})
