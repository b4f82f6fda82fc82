import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterEach, expect } from 'vitest'
import { until } from '../support/util/until.js'

const PROGRAM = fileURLToPath(new URL('../../demo/main.mjs', import.meta.url))
export const WIDTH = 80
/** An environment variable that marks the demo and, by inheritance, every process that it starts. */
const MARKER = 'DEMO_TEST_RUN'

/** Runs the demo as a child process, with few increments and its own temporary directory. */
class Run {
  output = ''
  readonly dir = mkdtempSync(join(tmpdir(), 'demo-test-'))
  readonly child: ChildProcess
  private readonly exited: Promise<number | null>

  constructor(env: NodeJS.ProcessEnv = {}, args: string[] = []) {
    // When started by root, PostgreSQL runs as another user.
    chmodSync(this.dir, 0o755)
    const { REDIS_URL: _, DEMO_STORE: __, DATABASE_URL: ___, ...inherited } = process.env
    const overrides = { TMPDIR: this.dir, HALOCKSMITH_RUN_DIR: this.dir, DEMO_INCREMENTS: '5', [MARKER]: this.dir }
    this.child = spawn(process.execPath, [PROGRAM, ...args], {
      env: { ...inherited, ...overrides, ...env },
      stdio: ['ignore', 'pipe', 'pipe'],
    })
    for (const stream of [this.child.stdout, this.child.stderr]) stream?.setEncoding('utf8').on('data', (text) => (this.output += text))
    this.exited = once(this.child, 'close').then(([code]) => code)
  }

  /** Resolves to the printed lines once the process has exited. */
  async lines(): Promise<string[]> {
    await this.exited
    return this.output.trimEnd().split('\n')
  }

  async exitCode(): Promise<number | null> {
    return this.exited
  }

  /** Resolves when the output contains `text`. */
  async waitForOutput(text: string): Promise<void> {
    const exited = this.exited.then(() =>
      Promise.reject(new Error(`the demo exited without printing ${JSON.stringify(text)}:\n${this.output}`)),
    )
    while (!this.output.includes(text)) await Promise.race([once(this.child.stdout as NodeJS.ReadableStream, 'data'), exited])
    exited.catch(() => {})
  }

  /** Returns leftover files and a port that is still listening, and asserts that no process is left. */
  async leftovers(): Promise<string[]> {
    await this.exited
    const port = Number(/started for the demo on port (\d+)/.exec(this.output)?.[1])
    const leftovers = [...readdirSync(this.dir), ...(port && (await isListening(port)) ? [`port ${port}`] : [])]
    // The process that was killed last may still be exiting.
    await until(() => findMarkedProcesses(this.dir).length === 0, { description: 'all processes have exited' })
    return leftovers
  }
}

/** Returns the pids of the processes that carry the marker. Works only on Linux. */
function findMarkedProcesses(value: string): string[] {
  if (process.platform !== 'linux') return []
  return readdirSync('/proc').filter((pid) => {
    try {
      return /^\d+$/.test(pid) && readFileSync(`/proc/${pid}/environ`, 'utf8').includes(`${MARKER}=${value}`)
    } catch {
      return false
    }
  })
}

function isListening(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ port, host: '127.0.0.1' })
    socket.once('connect', () => resolve(true)).once('error', () => resolve(false))
    socket.once('connect', () => socket.destroy())
  })
}

/** Asserts the output of a successful run. Worker 3 freezes at the second of its five increments. */
export async function expectSuccess(run: Run): Promise<void> {
  const lines = await run.lines()
  expect(await run.exitCode(), run.output).toBe(0)
  expect(run.output).toMatch(/Expected 20, got \d+/)
  expect(run.output).toMatch(/Worker 3 was (killed|disconnected \(a simulated kill\)) while holding the lock/)
  expect(run.output).toMatch(/Worker [124] acquired the lock \S+ m?s after the kill\.\s+The fencing token increased/)
  expect(run.output).toMatch(/Worker [124] ran the job, and the others skipped it\./)
  expect(lines.filter((line) => line.startsWith('  ok '))).toHaveLength(7)
  expect(lines.at(-1)).toMatch(/^All checks passed: expected 16, got 16, in \d+\.\d s\.$/)
  expect(lines.filter((line) => line.length > WIDTH)).toEqual([])
  expect(run.output).not.toContain('\x1b')
  expect(await run.leftovers()).toEqual([])
}

const runs: Run[] = []

export function start(...args: ConstructorParameters<typeof Run>): Run {
  const run = new Run(...args)
  runs.push(run)
  return run
}

afterEach(async () => {
  for (const run of runs.splice(0)) {
    run.child.kill('SIGKILL')
    await run.exitCode()
    rmSync(run.dir, { recursive: true, force: true })
  }
})
