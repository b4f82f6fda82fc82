import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { expect, onTestFinished, test, vi } from 'vitest'
import { CallingProcess } from '../../../../src/cli/process/calling-process.js'
import { isAlive, readProcessFile } from '../../../../src/cli/process/proc.js'
import { readProcFile } from '../../../../src/util/process/proc-file.js'

// The spy only chooses the moment of the kill.
vi.mock('../../../../src/cli/process/proc.js', { spy: true })

test.runIf(process.platform === 'linux')('remembers the foreground child of a script that is killed during a poll', async () => {
  const shell = spawn('sh', ['-c', `sh -c 'echo $$; exec sleep 60'; true`])
  const childPid = Number(await once(shell.stdout, 'data'))
  onTestFinished(() => void process.kill(childPid, 'SIGKILL'))
  const script = new CallingProcess(shell.pid as number)
  expect(script.isRunning).toBe(true)

  vi.mocked(readProcessFile).mockImplementationOnce((pid, file) => {
    shell.kill('SIGKILL')
    while (isAlive(script.pid));
    return readProcFile(`${pid}/${file}`)
  })
  const { isRunning, foregroundChildren } = script
  expect({ isRunning, foregroundChildren }).toEqual({ isRunning: false, foregroundChildren: [childPid] })
})
