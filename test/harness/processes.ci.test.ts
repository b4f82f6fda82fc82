import { mkdtempSync, rmSync, utimesSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { findRunningProcesses } from '../support/global-setup.js'
import { useWorkers } from '../support/processes/processes.js'

const spawnWorker = useWorkers()

describe('the check for leftover processes', () => {
  test('lists only processes that are still running', async () => {
    const dir = mkdtempSync(join(tmpdir(), 'halocksmith-test-'))
    onTestFinished(() => rmSync(dir, { recursive: true }))
    const worker = spawnWorker('echo.mjs')
    writeFileSync(join(dir, 'here.pid'), `${worker.pid}\n`)
    writeFileSync(join(dir, 'empty.pid'), '')
    expect(findRunningProcesses(dir)).toEqual([{ pid: worker.pid, file: 'here.pid' }])
    await worker.kill()
    expect(findRunningProcesses(dir)).toEqual([])
  })

  test.runIf(process.platform === 'linux')('ignores a process that has reused the ID in an older PID file', () => {
    const dir = mkdtempSync(join(tmpdir(), 'halocksmith-test-'))
    onTestFinished(() => rmSync(dir, { recursive: true }))
    const pidFile = join(dir, 'stale.pid')
    writeFileSync(pidFile, `${spawnWorker('echo.mjs').pid}\n`)
    const minuteAgo = new Date(Date.now() - 60_000)
    utimesSync(pidFile, minuteAgo, minuteAgo)
    expect(findRunningProcesses(dir)).toEqual([])
  })

  test('tracks the processes of this test run', async () => {
    const worker = spawnWorker('echo.mjs')
    const dir = process.env.HALOCKSMITH_RUN_DIR ?? ''
    expect(findRunningProcesses(dir)).toContainEqual({ pid: worker.pid, file: `worker-${worker.pid}.pid` })
    await worker.kill()
    expect(findRunningProcesses(dir).map(({ pid }) => pid)).not.toContain(worker.pid)
  })
})
