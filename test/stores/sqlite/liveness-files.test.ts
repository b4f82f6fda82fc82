import { mkdirSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { useFileLocksmiths } from '../../support/file/locks.js'
import { createTempDir } from '../../support/file/temp-dir.js'

const createLocksmith = useFileLocksmiths()

const listLivenessFiles = (dir: string) => readdirSync(dir).filter((file) => file.endsWith('.life'))

test('close() deletes the liveness file', async () => {
  const dir = createTempDir()
  const locksmith = createLocksmith(dir)
  await locksmith.acquire('k')
  expect(listLivenessFiles(dir)).toHaveLength(1)
  await locksmith.close()
  expect(listLivenessFiles(dir)).toEqual([])
})

test('close() releases the locks even if the liveness file cannot be deleted', async () => {
  const dir = createTempDir()
  const locksmith = createLocksmith(dir)
  await locksmith.acquire('k')
  // Not even root can unlink a directory.
  const file = join(dir, listLivenessFiles(dir)[0] as string)
  rmSync(file)
  mkdirSync(file)
  await locksmith.close()
  expect(await createLocksmith(dir).tryAcquire('k')).not.toBeNull()
})
