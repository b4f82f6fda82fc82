import { join } from 'node:path'
import { expect, test } from 'vitest'
import { OtherDatabase } from '../support/file/databases.js'
import { useFolders } from '../support/file/locks.js'
import { tempFolder } from '../support/file/sqlite.js'
import { errorOf } from '../support/locksmiths.js'
import { useWorkers } from '../support/processes/processes.js'

/** Another process was stopped in the middle of a transaction. Waiting for it does not block the event loop. */

const makeLocksmith = useFolders()
useWorkers()

test.each([
  ['a process that has locked there before', false],
  ['the first call of a program', true],
])('the event loop goes on: %s', async (_, isFirst) => {
  const folder = tempFolder()
  const locksmith = makeLocksmith(folder)
  await locksmith.acquire('held')
  const stopped = new OtherDatabase(join(folder, 'locks.db'))
  await stopped.run('BEGIN IMMEDIATE')
  let longestMs = 0
  let lastMs = performance.now()
  const look = () => {
    longestMs = Math.max(longestMs, performance.now() - lastMs)
    lastMs = performance.now()
  }
  const timer = setInterval(look, 5)
  await errorOf((isFirst ? makeLocksmith(folder) : locksmith).acquire('k', { waitMs: 1_000 }))
  look()
  clearInterval(timer)
  await stopped.run('COMMIT')
  // A machine that stands still for a moment is no fault; a program that serves nobody for seconds is one.
  expect(longestMs).toBeLessThan(1_000)
})
