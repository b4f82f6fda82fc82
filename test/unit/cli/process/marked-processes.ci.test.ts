import { spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { findMarkedProcesses, readMarkerState } from '../../../../src/cli/process/marked-processes.js'
import { readProcessFile } from '../../../../src/cli/process/proc.js'

const clock = vi.hoisted(() => ({ pausedMs: 0 }))

vi.mock(import('../../../../src/cli/process/proc.js'), async (original) => {
  const proc = await original()
  return { ...proc, readProcessFile: vi.fn(proc.readProcessFile) }
})
// A search gives up after a second. A busy machine can pause either process for that long, so the clock is slowed down.
vi.mock(import('../../../../src/util/time/native-timers.js'), async (original) => {
  const node = await original()
  return { ...node, monotonicMs: () => node.monotonicMs() / 20 + clock.pausedMs }
})

/** Replaces its own program again and again, so that a search often meets it in the middle of execve(2). */
const EXEC_LOOP = 'exec sh -c "$0" "$0"'

async function startExecLoop(env: NodeJS.ProcessEnv): Promise<number> {
  const child = spawn('sh', ['-c', EXEC_LOOP, EXEC_LOOP], { env: { PATH: process.env.PATH, ...env }, stdio: 'ignore' })
  onTestFinished(() => void child.kill('SIGKILL'))
  await once(child, 'spawn')
  return child.pid as number
}

describe.runIf(process.platform === 'linux')('a process that replaces its program', () => {
  test.each([
    ['a small environment', ''],
    ['an environment that takes several reads', 'x'.repeat(100_000)],
  ])('is found by every search, with %s', async (_title, padding) => {
    const marker = randomUUID()
    const pid = await startExecLoop({ PADDING: padding, MARKER: marker })
    for (let i = 0; i < 100; i++) expect(findMarkedProcesses(marker)).toEqual([pid])
  })

  test('is found although the search is paused for longer than it waits', async () => {
    const marker = randomUUID()
    const child = spawn('sh', ['-c', 'echo; read line'], { env: { PATH: process.env.PATH, MARKER: marker } })
    onTestFinished(() => void child.kill('SIGKILL'))
    await once(child.stdout, 'data')
    const read = vi.mocked(readProcessFile)
    const readFile = read.getMockImplementation() as typeof readProcessFile
    read.mockImplementation((pid, name) => {
      if (pid !== child.pid) return readFile(pid, name)
      read.mockImplementation(readFile)
      clock.pausedMs += 60_000
      return ''
    })
    expect(findMarkedProcesses(marker)).toEqual([child.pid])
  })

  test('is never found without the marker', async () => {
    await startExecLoop({})
    for (let i = 0; i < 100; i++) expect(findMarkedProcesses(randomUUID())).toEqual([])
  })
})

/** Linux starts `kthreadd` right after process 1. A container has its own process IDs, and does not see it. */
const KTHREADD_PID = 2

test.runIf(readProcessFile(KTHREADD_PID, 'comm') === 'kthreadd\n')('a kernel thread does not seem to be replacing its program', () => {
  expect(readMarkerState(KTHREADD_PID, randomUUID())).toBe('absent')
})
