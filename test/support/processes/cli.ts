/** Runs the built CLI as users and scripts do. */

import { type ChildProcess, spawn } from 'node:child_process'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterEach } from 'vitest'
import { HALOCKSMITH } from '../../../scripts/terminal.mjs'
import { until } from '../util/until.js'

export const CLI_MAIN = fileURLToPath(new URL('../../../dist/cli/main.js', import.meta.url))

/**
 * Options for a process that must report what the store replies. A timeout names the holder only if the store lists it within 100 ms, and
 * a `--wait` that ends while the process is still connecting counts as an outage. With these options, both may take 20 seconds.
 */
export const PATIENT_REPLIES = {
  env: { NODE_OPTIONS: `--require ${JSON.stringify(fileURLToPath(new URL('patient-replies.cjs', import.meta.url)))}` },
} as const satisfies CliOptions

export interface CliResult {
  readonly code: number | null
  readonly signal: NodeJS.Signals | null
  readonly out: string
  readonly err: string
}

export interface CliOptions {
  readonly env?: Readonly<Record<string, string>>
  /** The standard input. Default: empty. */
  readonly input?: string
}

/** Returns the child's environment, without the variables from the machine or the test runner that would affect it. */
function createEnv(env: CliOptions['env']): NodeJS.ProcessEnv {
  const inherited = Object.entries(process.env).filter(
    ([name]) => !/^(VITEST.*|NODE_ENV|NODE_OPTIONS|REDIS_URL|HALOCKSMITH_URL|NO_COLOR|FORCE_COLOR)$/.test(name),
  )
  return { ...Object.fromEntries(inherited), ...env }
}

/** One invocation of a program. */
export class CliProcess {
  out = ''
  err = ''
  readonly exited: Promise<CliResult>
  readonly child: ChildProcess

  constructor(command: string, args: readonly string[], { env, input }: CliOptions) {
    const child = spawn(command, args, { env: createEnv(env), stdio: 'pipe' })
    this.child = child
    child.stdout.on('data', (chunk) => (this.out += chunk))
    child.stderr.on('data', (chunk) => (this.err += chunk))
    child.stdin.on('error', () => {}).end(input)
    const dir = process.env.HALOCKSMITH_RUN_DIR
    const pidFile = dir && join(dir, `cli-${child.pid}.pid`)
    if (pidFile) writeFileSync(pidFile, `${child.pid}`)
    this.exited = new Promise((resolve) => {
      child.once('close', (code, signal) => {
        if (pidFile) rmSync(pidFile, { force: true })
        resolve({ code, signal, out: this.out, err: this.err })
      })
    })
  }

  get pid(): number {
    return this.child.pid as number
  }

  /** Resolves when the output matches `pattern`, to the first capture group or else the whole match. */
  async waitForOutput(pattern: RegExp): Promise<string> {
    const match = await until(() => pattern.exec(this.out + this.err), { description: `the output matches ${pattern}`, timeoutMs: 20_000 })
    return match[1] ?? match[0]
  }
}

/** Returns functions that run the CLI against a server. Processes that are still running after a test are killed. */
export function useCli(redis: { readonly url: string }): {
  /** Starts the CLI without waiting for it. */
  start(args: readonly string[], options?: CliOptions): CliProcess
  /** Runs the CLI and resolves when it exits. */
  call(...args: string[]): Promise<CliResult>
  /** Runs a shell command line in which `halocksmith` invokes the CLI. */
  shell(line: string, options?: CliOptions): CliProcess
} {
  const running = new Set<CliProcess>()
  const launch = (command: string, args: readonly string[], { env, ...options }: CliOptions) => {
    const call = new CliProcess(command, args, { ...options, env: { HALOCKSMITH_URL: redis.url, ...env } })
    running.add(call)
    void call.exited.then(() => running.delete(call))
    return call
  }
  afterEach(async () => {
    for (const { child } of running) child.kill('SIGKILL')
    await Promise.all([...running].map(({ exited: ended }) => ended))
  })
  const start = (args: readonly string[], options: CliOptions = {}) => launch(process.execPath, [CLI_MAIN, ...args], options)
  return {
    start,
    call: (...args) => start(args).exited,
    shell: (line, options = {}) => launch('bash', ['-c', `${HALOCKSMITH}\n${line}`], options),
  }
}
