import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { fileSuite, openStoreAs } from '../../support/file/file-suite.js'
import { createTempDir } from '../../support/file/temp-dir.js'
import { testCases } from '../../support/store/store-cases.js'

// Directories that a container or virtual machine shares with its host: processes cannot share memory by mapping files there.

testCases('a directory shared with another system', fileSuite('shared'))

const CHANGE_BOOT = `
const [file, reservedMs] = process.argv.slice(1)
const sqlite = process.getBuiltinModule?.('node:sqlite')
const db = new (sqlite ?? require('@photostructure/sqlite')).DatabaseSync(file)
db.prepare('UPDATE machine SET boot = ?, reserved_ms = ?').run('another', Number(reservedMs))
db.close()`

test('rejects a second system that uses the directory at the same time, and gives the reason', async () => {
  const dir = createTempDir()
  const request = {
    name: 'a',
    id: 's.1',
    mode: 'exclusive',
    permits: 1,
    limit: 0,
    ttlMs: 1_000,
    priority: 0,
    ticket: 0,
    queue: false,
    info: '',
  } as const
  const acquire = async () => {
    const store = openStoreAs('shared', dir)
    return store.acquire(request).finally(() => store.close())
  }
  await acquire()
  const reserveForOtherSystem = (untilMs: number) =>
    execFileSync(process.execPath, ['-e', CHANGE_BOOT, join(dir, 'locks.db'), `${untilMs}`])
  reserveForOtherSystem(Date.now() + 60_000)
  await expect(acquire()).rejects.toThrow(`SQLite store at ${dir}: the directory is in use by another operating system`)
  reserveForOtherSystem(Date.now() - 1)
  expect(await acquire()).toMatchObject({ status: 'granted' })
})
