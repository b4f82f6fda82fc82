import { expect, onTestFinished, test, vi } from 'vitest'
import type { Locksmith } from '../../../src/index.js'
import { SqliteBackend } from '../../../src/store/sqlite/sqlite-backend.js'
import { startWaitsAtFirstReply } from '../../support/faults/waits.js'
import { useFileLocksmiths } from '../../support/file/locks.js'
import { createTempDir } from '../../support/file/temp-dir.js'

/** A lock in its `minHoldMs` outlasts its session, so the end of that session is no reason to repeat a request. */

const makeLocksmith = useFileLocksmiths()

test.each<[string, number, (locksmith: Locksmith) => Promise<void>]>([
  ['a single attempt', 1, async (locksmith) => expect(await locksmith.tryAcquire('alert')).toBeNull()],
  ['a wait', 4, async (locksmith) => expect(await locksmith.tryAcquire('alert', { waitMs: 100 })).toBeNull()],
  ['a query', 0, async (locksmith) => expect((await locksmith.query()).held).toHaveLength(1)],
])('during the minHoldMs of an ended session, %s needs at most %d updates', async (_title, maxCount, request) => {
  const dir = createTempDir()
  const [ended, locksmith] = [makeLocksmith(dir), makeLocksmith(dir)]
  await ended.using('alert', { minHoldMs: 3_600_000 }, () => {})
  await ended.close()
  await locksmith.using('warm-up', () => {})
  const update = vi.spyOn(SqliteBackend.prototype, 'update')
  onTestFinished(() => update.mockRestore())
  startWaitsAtFirstReply()
  await request(locksmith)
  expect(update.mock.calls.length).toBeLessThanOrEqual(maxCount)
})
