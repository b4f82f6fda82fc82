import { execFile } from 'node:child_process'
import fs, { cpSync } from 'node:fs'
import { isBuiltin, syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { expect, onTestFinished, test } from 'vitest'
import { useFolders } from '../../support/file/locks.js'
import { tempFolder } from '../../support/file/sqlite.js'
import { errorOf } from '../../support/locksmiths.js'

/** Where locks can't be kept in a file at all, whoever asks is told why, and what to take instead. */

const makeLocksmith = useFolders()
const DIST = fileURLToPath(new URL('../../../dist', import.meta.url))

test.each([
  ['NFS', 0x6969],
  ['SMB', 0xff534d42],
])('a folder of another machine, by %s', async (what, type) => {
  // As the system answers there: no test can mount one.
  const { statfsSync } = fs
  fs.statfsSync = ((path: string) => ({ ...statfsSync(path), type })) as typeof statfsSync
  syncBuiltinESMExports()
  onTestFinished(() => {
    fs.statfsSync = statfsSync
    syncBuiltinESMExports()
  })
  const folder = tempFolder()
  const error = await errorOf(makeLocksmith(folder).acquire('k'))
  expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  for (const word of [folder, 'another machine', what, 'Use a local folder, or a server']) expect(error.message).toContain(word)
  expect(fs.readdirSync(folder)).toEqual([])
})

test('a Node.js without SQLite, and no package that has it', async ({ skip }) => {
  if (isBuiltin('node:sqlite')) skip('not applicable: this Node.js has SQLite')
  const folder = tempFolder()
  cpSync(DIST, join(folder, 'dist'), { recursive: true })
  const program = `require('./dist/main.cjs').createLocksmith({ url: 'file:locks' }).acquire('k').catch(({ code, message }) => console.log(code, message))`
  const { stdout } = await promisify(execFile)(process.execPath, ['-e', program], { cwd: folder })
  expect(stdout).toMatch(/^LOCK_UNAVAILABLE .*Node\.js \S+ has none\. Run "npm install @photostructure\/sqlite@1"/)
})
