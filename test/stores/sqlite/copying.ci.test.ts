import { execFileSync } from 'node:child_process'
import { cpSync, readdirSync, writeFileSync } from 'node:fs'
import { cp } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { spawnLockWorkers, useFileLocksmiths } from '../../support/file/locks.js'
import { createTempDir } from '../../support/file/temp-dir.js'
import type { LockWorker } from '../../support/processes/lock-worker.js'
import { useWorkers } from '../../support/processes/processes.js'

const makeLocksmith = useFileLocksmiths()
useWorkers()

const COPIERS: Record<string, (from: string, to: string) => unknown> = {
  'fs.cp()': (from, to) => cp(from, to, { recursive: true }),
  'fs.cpSync()': (from, to) => cpSync(from, to, { recursive: true }),
  'cp -a': (from, to) => execFileSync('cp', ['-a', `${from}/.`, to]),
  tar: (from, to) => execFileSync('tar', ['-xf', '-', '-C', to], { input: execFileSync('tar', ['-cf', '-', '-C', from, '.']) }),
}

test.each(Object.entries(COPIERS))(
  '%s copies the directory of a running or killed holder, and the copy is independent',
  async (_, copy) => {
    const [dir, backup, laterBackup] = [createTempDir(), createTempDir(), createTempDir()]
    const [holder] = (await spawnLockWorkers(dir, 1)) as [LockWorker]
    await holder.acquire({ name: 'k' })
    await copy(dir, backup)
    expect(readdirSync(backup)).toContain('locks.db')
    // While the holder is stopped and its file is not locked, only its socket shows that it is alive.
    await holder.process.pause()
    const livenessFile = join(dir, readdirSync(dir).find((name) => name.endsWith('.life')) as string)
    execFileSync('rm', [livenessFile])
    writeFileSync(livenessFile, '')
    expect(await makeLocksmith(backup).tryAcquire('k')).not.toBeNull()
    const locksmith = makeLocksmith(dir)
    expect(await locksmith.tryAcquire('k')).toBeNull()
    await locksmith.close()

    await holder.process.kill()
    await copy(dir, laterBackup)
    expect(await makeLocksmith(laterBackup).tryAcquire('k')).not.toBeNull()
  },
)
