import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import { userEnv } from './run.js'

/** The deadline for acquiring a lock. */
export const WAIT_MS = 20_000
/** Monotonic clocks start at zero in each Bun and Deno process. A holder of this age has a clock well ahead of a new process's. */
export const HOLDER_UPTIME_MS = 1_500

/** A process that runs `app/remote.mjs`. It never outlives the test process, because it exits when its stdin closes. */
export class Remote {
  readonly #child: ChildProcessWithoutNullStreams
  readonly #replies: AsyncIterator<string>
  readonly #closed: Promise<unknown>
  #stderr = ''

  /**
   * @param command the runtime and its flags
   * @param options for `createLocksmith`, or the path of a module that exports them (see `Program` in setups.ts)
   */
  constructor(app: string, [program, ...flags]: readonly [string, ...string[]], options: object | string) {
    this.#child = spawn(program, [...flags, 'remote.mjs', JSON.stringify(options)], { cwd: app, env: userEnv() })
    this.#replies = createInterface({ input: this.#child.stdout })[Symbol.asyncIterator]()
    this.#closed = new Promise((resolve) => this.#child.once('close', resolve))
    this.#child.stderr.on('data', (chunk) => (this.#stderr += chunk))
    for (const emitter of [this.#child, this.#child.stdin]) emitter.on('error', (error: Error) => (this.#stderr += `${error.message}\n`))
  }

  /** Calls a method of the program. It handles calls one at a time, in order. */
  async call(method: string, ...args: unknown[]): Promise<any> {
    this.#child.stdin.write(`${JSON.stringify([method, ...args])}\n`)
    const line = await this.#replies.next()
    if (line.done) await this.#closed
    const { value, error } = line.done ? { value: undefined, error: 'the process ended' } : JSON.parse(line.value)
    if (error !== undefined) throw new Error(`${method} failed: ${error}\n${this.#stderr}`)
    return value
  }

  /** Lets the program close its locksmith, and resolves when the process has exited by itself. */
  async end(): Promise<{ code: number | null; stderr: string }> {
    this.#child.stdin.end()
    await this.#closed
    return { code: this.#child.exitCode, stderr: this.#stderr }
  }

  signal(signal: 'SIGSTOP' | 'SIGCONT'): void {
    this.#child.kill(signal)
  }

  async kill(): Promise<void> {
    this.#child.kill('SIGKILL')
    await this.#closed
  }
}
