import { join } from 'node:path'
import { afterEach, expect, onTestFinished, test, vi } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import { createRateLimiter } from '../../../src/rate-limit/index.js'
import { Tables } from '../../../src/store/sqlite/database/tables.js'
import { openDatabase } from '../../../src/store/sqlite/driver.js'
import { StoreFailure } from '../../../src/store/store.js'
import { createTempDir } from '../../support/file/temp-dir.js'

/** `close()` searches the table only if its session may have left something there. */

const SCRIPTS: Record<string, (locksmith: Locksmith) => Promise<unknown>> = {
  'using()': (locksmith) => locksmith.using('a', () => {}),
  'a lock that close() releases': (locksmith) => locksmith.acquire('b'),
  "an owner's lock": (locksmith) => locksmith.acquire('c', { owner: 'workflow', ttlMs: 60_000 }),
  'once()': (locksmith) => locksmith.once('d', { keepMs: 60_000 }, () => 1),
  'a limited call': (locksmith) => createRateLimiter(locksmith, 'e', { windowMs: 60_000, maxCalls: 500, concurrency: 2 }).using(() => {}),
}

afterEach(() => void vi.restoreAllMocks())

test.each([100, 1_000])('a short script lists none of %i cached results', async (length) => {
  const url = `file:${createTempDir()}`
  await using other = createLocksmith({ url })
  await Promise.all(Array.from({ length }, (_, i) => other.once(`event:${i}`, { keepMs: 3_600_000 }, () => 'done')))
  const listPage = vi.spyOn(Tables.prototype, 'listPage')
  for (const [title, script] of Object.entries(SCRIPTS)) {
    const locksmith = createLocksmith({ url })
    await script(locksmith).finally(() => locksmith.close())
    expect(listPage.mock.calls.length, title).toBe(0)
  }
})

test('close() removes a lock whose release has failed', async () => {
  const dir = createTempDir()
  const locksmith = createLocksmith({ url: `file:${dir}` })
  const lock = await locksmith.acquire('k')
  vi.spyOn(Tables.prototype, 'getDocument').mockImplementation(() => {
    throw new StoreFailure('refused', 'disk I/O error')
  })
  await expect(lock.release()).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  vi.restoreAllMocks()
  const db = openDatabase(join(dir, 'locks.db'))
  onTestFinished(() => db.close())
  const listHeld = () => db.prepare('SELECT name FROM names WHERE ends_ms IS NULL').all()
  expect(listHeld()).toHaveLength(1)
  await locksmith.close()
  expect(listHeld()).toEqual([])
})
