/** A free lock reaches the next live waiter without a poll, and without a delay for each dead process. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readlinkSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { PeerMonitor } from '../../../../src/store/sqlite/peers/peer-monitor.js'
import { useFileLocksmiths } from '../../../support/file/locks.js'
import { createTempDir } from '../../../support/file/temp-dir.js'
import { waitForWaiters } from '../../../support/locksmiths.js'
import { stopPolling } from '../../../support/processes/polling.js'
import { settles } from '../../../support/util/settles.js'

const makeLocksmith = useFileLocksmiths()

/** Starts a program, and resolves when it has called `ready()`. Its `block()` returns when it receives a byte of input. */
async function startProgram(dir: string, code: string) {
  const program = `import { readSync, writeSync } from 'node:fs'
    import { createLocksmith } from 'halocksmith'
    const open = () => createLocksmith({ url: ${JSON.stringify(`file:${dir}`)} })
    const ready = () => writeSync(1, 'ready')
    const block = () => readSync(0, Buffer.alloc(1))
    ${code}`
  const child = spawn(process.execPath, ['--no-warnings', '--input-type=module', '-e', program], { stdio: ['pipe', 'pipe', 'inherit'] })
  onTestFinished(() => void child.kill('SIGKILL'))
  await once(child.stdout, 'data')
  return child
}

test('notifies the waiter although the holder blocks both before and after its release', async () => {
  const dir = createTempDir()
  await stopPolling()
  const holder = await startProgram(dir, "await open().using('k', () => ready() + block()); block()")
  const locksmith = makeLocksmith(dir)
  const waiting = locksmith.acquire('k')
  await waitForWaiters(locksmith, 'k')
  holder.stdin.write('.')
  expect((await settles(waiting)).state).toBe('held')
})

test('after a reboot, checks all dead waiters within one grace period', async () => {
  const dir = createTempDir()
  const code = `const locksmiths = Array.from({ length: 32 }, open)
    for (const locksmith of locksmiths) locksmith.acquire('k')
    while ((await locksmiths[0].query()).pending.length < 31) await new Promise(setImmediate)
    ready()`
  const workers = await startProgram(dir, code)
  workers.kill('SIGKILL')
  await once(workers, 'exit')
  for (const name of readdirSync(dir)) if (name.endsWith('.sock')) rmSync(readlinkSync(join(dir, name)))
  const getStatus = vi.spyOn(PeerMonitor.prototype, 'getStatus')
  onTestFinished(() => getStatus.mockRestore())
  expect(await makeLocksmith(dir).tryAcquire('k')).not.toBeNull()
  // A process is checked for the second time when its grace period ends.
  expect(new Set(getStatus.mock.calls.slice(0, 32).flat()).size).toBe(32)
})
