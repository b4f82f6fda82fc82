import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { processesOf } from '../../../support/global-setup.js'
import { useWorkers } from '../../../support/processes/processes.js'

const spawnWorker = useWorkers()

describe('the end of the run', () => {
  test('finds what is left over, and only that', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'halocksmith-test-'))
    onTestFinished(() => rmSync(folder, { recursive: true }))
    const worker = spawnWorker('echo.mjs')
    writeFileSync(join(folder, 'here.pid'), `${worker.pid}\n`)
    writeFileSync(join(folder, 'empty.pid'), '')
    expect(processesOf(folder)).toEqual([{ pid: worker.pid, file: 'here.pid' }])
    await worker.kill()
    expect(processesOf(folder)).toEqual([])
  })

  test('knows the processes of this run', async () => {
    const worker = spawnWorker('echo.mjs')
    const folder = process.env.HALOCKSMITH_RUN_FOLDER ?? ''
    expect(processesOf(folder)).toContainEqual({ pid: worker.pid, file: `worker-${worker.pid}.pid` })
    await worker.kill()
    expect(processesOf(folder).map(({ pid }) => pid)).not.toContain(worker.pid)
  })
})
