import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { fileSuite, openAs } from '../../support/file/file-suite.js'
import { tempFolder } from '../../support/file/sqlite.js'
import { testCases } from '../../support/store/store-cases.js'

// Folders that a container or virtual machine has in common with its host: processes can't share memory by their files.

testCases('a folder that another system sees too', fileSuite('shared'))

const CHANGE_BOOT = `
const [file, reservedMs] = process.argv.slice(1)
const sqlite = process.getBuiltinModule?.('node:sqlite')
const db = new (sqlite ?? require('@photostructure/sqlite')).DatabaseSync(file)
db.prepare('UPDATE machine SET boot = ?, reserved_ms = ?').run('another', Number(reservedMs))
db.close()`

test('of two systems that lock there at the same time the second is refused, with the reason', async () => {
  const folder = tempFolder()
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
    const store = openAs('shared', folder)
    return store.acquire(request).finally(() => store.close())
  }
  await acquire()
  const usedBy = (atMs: number) => execFileSync(process.execPath, ['-e', CHANGE_BOOT, join(folder, 'locks.db'), `${atMs}`])
  usedBy(Date.now() + 60_000)
  await expect(acquire()).rejects.toThrow(`locks in ${folder}: another system locks there`)
  usedBy(Date.now() - 1)
  expect(await acquire()).toMatchObject({ status: 'granted' })
})
