import { execFile } from 'node:child_process'
import fs, { cpSync } from 'node:fs'
import { isBuiltin, syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { expect, onTestFinished, test } from 'vitest'
import { useFileLocksmiths } from '../../support/file/locks.js'
import { createTempDir } from '../../support/file/temp-dir.js'
import { getRejection } from '../../support/locksmiths.js'

/** Where the SQLite store cannot work, the error states the reason and an alternative. */

const makeLocksmith = useFileLocksmiths()
const DIST = fileURLToPath(new URL('../../../dist', import.meta.url))

test.for<[string, number]>([
  ['NFS', 0x6969],
  ['SMB', 0xff534d42],
])('rejects a directory on a network file system (%s)', async ([fileSystem, type], { skip }) => {
  skip(process.platform !== 'linux', "this system lacks Linux's statfs types")
  // Stub statfs, because a test cannot mount such a file system.
  const { statfsSync } = fs
  fs.statfsSync = ((path: string) => ({ ...statfsSync(path), type })) as typeof statfsSync
  syncBuiltinESMExports()
  onTestFinished(() => {
    fs.statfsSync = statfsSync
    syncBuiltinESMExports()
  })
  const dir = createTempDir()
  const error = await getRejection(makeLocksmith(dir).acquire('k'))
  expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  for (const word of [dir, 'network file system', fileSystem, 'Use a local directory, or a server store'])
    expect(error.message).toContain(word)
  expect(fs.readdirSync(dir)).toEqual([])
})

test('rejects if neither node:sqlite nor a SQLite package is available', async ({ skip }) => {
  if (isBuiltin('node:sqlite')) skip('not applicable: this Node.js has SQLite')
  const dir = createTempDir()
  cpSync(DIST, join(dir, 'dist'), { recursive: true })
  const program = `require('./dist/main.cjs').createLocksmith({ url: 'file:locks' }).acquire('k').catch(({ code, message }) => console.log(code, message))`
  const { stdout } = await promisify(execFile)(process.execPath, ['-e', program], { cwd: dir })
  expect(stdout).toMatch(/^LOCK_UNAVAILABLE .*Node\.js \S+ lacks node:sqlite\. Run "npm install @photostructure\/sqlite@1"/)
})
