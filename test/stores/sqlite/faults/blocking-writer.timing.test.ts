import { join } from 'node:path'
import { expect, test } from 'vitest'
import { useFileLocksmiths } from '../../../support/file/locks.js'
import { RemoteDatabase } from '../../../support/file/remote-database.js'
import { createTempDir } from '../../../support/file/temp-dir.js'
import { getRejection } from '../../../support/locksmiths.js'
import { useWorkers } from '../../../support/processes/processes.js'

/** Waiting for a process that was suspended in the middle of a transaction must not block the event loop. */

const makeLocksmith = useFileLocksmiths()
useWorkers()

test.each([
  ['a locksmith that has already opened the database', false],
  ['the first call of a locksmith', true],
])('does not block the event loop: %s', async (_, isFirst) => {
  const dir = createTempDir()
  const locksmith = makeLocksmith(dir)
  await locksmith.acquire('held')
  const blockingWriter = new RemoteDatabase(join(dir, 'locks.db'))
  await blockingWriter.run('BEGIN IMMEDIATE')
  let maxDelayMs = 0
  let lastMs = performance.now()
  const measureDelay = () => {
    maxDelayMs = Math.max(maxDelayMs, performance.now() - lastMs)
    lastMs = performance.now()
  }
  const timer = setInterval(measureDelay, 5)
  await getRejection((isFirst ? makeLocksmith(dir) : locksmith).acquire('k', { waitMs: 1_000 }))
  measureDelay()
  clearInterval(timer)
  await blockingWriter.run('COMMIT')
  // Tolerate a brief machine stall, but not an event loop that is blocked for seconds.
  expect(maxDelayMs).toBeLessThan(1_000)
})
