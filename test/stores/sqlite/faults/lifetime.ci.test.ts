/** A lock stays with its holder while the process exits, and while its project is moved. */

import { execFile } from 'node:child_process'
import { existsSync, mkdirSync, renameSync, rmSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, onTestFinished, test, vi } from 'vitest'
import { useFileLocksmiths } from '../../../support/file/locks.js'
import { createTempDir } from '../../../support/file/temp-dir.js'
import { getRejection } from '../../../support/locksmiths.js'
import { settles } from '../../../support/util/settles.js'

const createLocksmith = useFileLocksmiths()
const MOVED = { code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('was moved or renamed') }
const HEADER = `const fs = require('node:fs')
  const locksmith = require(${JSON.stringify(createRequire(import.meta.url).resolve('halocksmith'))}).createLocksmith({ url: 'file:.locks' })\n`

/** Resolves to the output of a program, whatever its exit code. */
async function runProgram(cwd: string, code: string): Promise<string> {
  const { stdout } = await promisify(execFile)(process.execPath, ['-e', HEADER + code], { cwd }).catch((error) => error)
  return stdout.trim()
}

test.each(['', 'process.exit()', 'throw new Error()'])('a lock is held during exit listeners, and free afterward: %j', async (end) => {
  const project = createTempDir()
  const probe = `${HEADER}locksmith.tryUsing('k', () => {}).then(({ ran }) => console.log(ran ? 'free' : 'held'))`
  const code = `locksmith.acquire('k').then(() => {
    process.on('exit', () => require('node:child_process').execFileSync(process.execPath, ['-e', ${JSON.stringify(probe)}], { stdio: 'inherit' }))
    ${end}
  })`
  expect(await runProgram(project, code)).toBe('held')
  expect(await createLocksmith(join(project, '.locks')).tryAcquire('k')).not.toBeNull()
})

test('a holder keeps its lock in a renamed project, and the old path is not created again', async () => {
  const root = createTempDir()
  const locksmith = createLocksmith(join(root, 'draft/.locks'))
  const renamed = createLocksmith(join(root, 'shop/.locks'))
  await locksmith.using('k', async () => {
    renameSync(join(root, 'draft'), join(root, 'shop'))
    expect(await getRejection(locksmith.acquire('other'))).toMatchObject(MOVED)
    expect(await renamed.tryAcquire('k')).toBeNull()
  })
  await settles(renamed.acquire('k'))
  expect(await getRejection(locksmith.acquire('k'))).toMatchObject(MOVED)
  expect(existsSync(join(root, 'draft'))).toBe(false)
})

test.each([
  ['before the first lock', 'Promise.resolve()', ''],
  ['and replaced', "locksmith.using('k', () => {})", "fs.mkdirSync('../draft')"],
])('rejects requests if the working directory was renamed %s', async (_, before, after) => {
  const project = join(createTempDir(), 'draft')
  mkdirSync(project)
  const code = `${before}.then(() => {
    fs.renameSync('../draft', '../shop')
    ${after}
    locksmith.acquire('k').catch(({ code, message }) => console.log(JSON.stringify({ code, message })))
  })`
  expect(JSON.parse(await runProgram(project, code))).toEqual(MOVED)
  expect(existsSync(join(project, '.locks'))).toBe(false)
})

test.each([
  ['deleted with its parent', (root: string) => rmSync(join(root, 'cache'), { recursive: true })],
  ['moved to the trash', (root: string) => renameSync(join(root, 'cache/locks'), join(root, 'trash'))],
])('creates the lock directory again if it was %s', async (_, clean) => {
  const root = createTempDir()
  const locksmith = createLocksmith(join(root, 'cache/locks'))
  await locksmith.using('k', () => {})
  clean(root)
  await locksmith.acquire('k')
  expect(await createLocksmith(join(root, 'cache/locks')).tryAcquire('k')).toBeNull()
})

test('flushes a cached result to disk, but not an ordinary release', async () => {
  const file = await open(process.execPath)
  await file.close()
  const datasync = vi.spyOn(Object.getPrototypeOf(file), 'datasync')
  onTestFinished(() => datasync.mockRestore())
  const locksmith = createLocksmith(createTempDir())
  await locksmith.using('k', () => {})
  await locksmith.once('k', () => {})
  expect(datasync).not.toHaveBeenCalled()
  await locksmith.once('k', { everyMs: 60_000 }, () => {})
  expect(datasync).toHaveResolvedTimes(1)
})
