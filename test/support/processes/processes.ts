import { type ChildProcess, fork } from 'node:child_process'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, afterEach } from 'vitest'
import { processState } from '../../../scripts/servers/processes.mjs'
import { until } from '../util/until.js'

/** An IPC message. Fields may be any structured-cloneable value, including BigInt and Infinity. */
export interface Message {
  readonly type: string
  readonly [field: string]: any
}

export interface SpawnOptions {
  /** Node.js options, such as `--expose-gc`. Default: none. */
  execArgv?: readonly string[]
  env?: Readonly<Record<string, string>>
}

const WORKERS = new URL('./workers/', import.meta.url)
const alive = new Set<Worker>()
let hasExitHook = false

/**
 * Registers a hook that kills all worker processes after each test or, with `'file'`, after the last test of the file or suite.
 *
 * @returns {@link spawnWorker}
 */
export function useWorkers(lifetime: 'test' | 'file' = 'test'): typeof spawnWorker {
  const hook = lifetime === 'test' ? afterEach : afterAll
  hook(killWorkers)
  return spawnWorker
}

/**
 * Starts a Node.js process.
 *
 * @param file a file name in `workers/`, or a URL
 * @param args available to the process as `args` from `workers/channel.mjs`
 */
export function spawnWorker(file: string | URL, args: unknown = {}, options: SpawnOptions = {}): Worker {
  const worker = new Worker(new URL(file, WORKERS), args, options)
  if (!hasExitHook) process.on('exit', () => alive.forEach((running) => running.signal('SIGKILL')))
  hasExitHook = true
  alive.add(worker)
  void worker.exited.then(() => alive.delete(worker))
  return worker
}

/** Kills all running workers, and resolves when they have exited. */
export async function killWorkers(): Promise<void> {
  await Promise.all([...alive].map((worker) => worker.kill()))
}

/** A Node.js child process of a test, and the messages that it sent. */
export class Worker {
  /** All messages so far, oldest first, except those that a listener consumed. */
  readonly messages: Message[] = []
  /** Resolves when the process has exited for any reason. */
  readonly exited: Promise<{ code: number | null; signal: NodeJS.Signals | null }>
  readonly #child: ChildProcess
  readonly #unread: Message[] = []
  readonly #waiters = new Set<MessageWaiter>()
  readonly #listeners = new Set<(message: Message) => unknown>()
  #output = ''
  #ended = false

  constructor(file: URL, args: unknown, { execArgv = [], env = {} }: SpawnOptions) {
    const child = fork(fileURLToPath(file), {
      // Do not inherit the test runner's options.
      execArgv: [...execArgv],
      env: { ...process.env, ...env },
      // Unlike JSON, this supports BigInt and Infinity.
      serialization: 'advanced',
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    })
    this.#child = child
    const pidFile = getPidFile(this.pid)
    if (pidFile) writeFileSync(pidFile, `${this.pid}`)
    for (const stream of [child.stdout, child.stderr]) stream?.on('data', (chunk) => (this.#output += chunk))
    child.on('message', (message) => this.receive(message as Message))
    child.on('error', (error) => (this.#output += error))
    this.exited = new Promise((resolve) => {
      // 'close' follows 'exit', after the remaining output and messages have arrived.
      child.once('close', (code, signal) => {
        this.#ended = true
        if (pidFile) rmSync(pidFile, { force: true })
        for (const waiter of this.#waiters)
          waiter.reject(this.error(`exited without sending a '${waiter.type}' message (${signal ?? code})`))
        resolve({ code, signal })
      })
    })
    this.send({ type: 'args', args })
  }

  get pid(): number {
    return this.#child.pid ?? 0
  }

  get hasExited(): boolean {
    return this.#ended
  }

  /** The combined stdout and stderr. */
  get output(): string {
    return this.#output
  }

  /** Does nothing if the process has exited. */
  send(message: Message): void {
    if (this.#child.connected) this.#child.send(message, () => {})
  }

  /** Calls `listener` for every later message. If it returns true, the message is consumed and not stored. */
  onMessage(listener: (message: Message) => unknown): void {
    this.#listeners.add(listener)
  }

  /**
   * Resolves to the oldest unread message of a type.
   *
   * @param timeoutMs default 30,000, because starting several processes on a busy machine takes seconds
   * @throws Error on timeout, or if the process exits without sending the message; the error includes the process's output
   */
  async next(type: string, timeoutMs = 30_000): Promise<Message> {
    const index = this.#unread.findIndex((message) => message.type === type)
    const [unread] = index === -1 ? [] : this.#unread.splice(index, 1)
    if (unread) return unread
    if (this.#ended) throw this.error(`exited without sending a '${type}' message`)
    let timer: NodeJS.Timeout | undefined
    let waiter: MessageWaiter | undefined
    try {
      return await new Promise<Message>((resolve, reject) => {
        waiter = { type, resolve, reject }
        this.#waiters.add(waiter)
        timer = setTimeout(() => reject(this.error(`sent no '${type}' message within ${timeoutMs} ms`)), timeoutMs)
      })
    } finally {
      clearTimeout(timer)
      if (waiter) this.#waiters.delete(waiter)
    }
  }

  /** Sends a signal without waiting. */
  signal(signal: NodeJS.Signals): void {
    this.#child.kill(signal)
  }

  /** Sends a terminating signal, SIGKILL by default, and resolves when the process has exited. Safe to call after it has exited. */
  kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<{ code: number | null; signal: NodeJS.Signals | null }> {
    this.signal(signal)
    return this.exited
  }

  /** Sends SIGSTOP, and resolves when the process has stopped. */
  async pause(): Promise<void> {
    this.signal('SIGSTOP')
    if (process.platform === 'linux')
      await until(() => processState(this.pid) !== 'running', { intervalMs: 1, description: 'the process stops' })
  }

  /** Sends SIGCONT. */
  resume(): void {
    this.signal('SIGCONT')
  }

  private receive(message: Message): void {
    const results = [...this.#listeners].map((listener) => listener(message))
    if (results.includes(true)) return
    this.messages.push(message)
    for (const waiter of this.#waiters) {
      if (waiter.type !== message.type) continue
      this.#waiters.delete(waiter)
      return waiter.resolve(message)
    }
    this.#unread.push(message)
  }

  private error(problem: string): Error {
    return new Error(`process ${this.pid} ${problem}${this.#output && `; output:\n${this.#output}`}`)
  }
}

interface MessageWaiter {
  readonly type: string
  readonly resolve: (message: Message) => void
  readonly reject: (error: Error) => void
}

/** Returns the path of the PID file by which global-setup.ts detects leaked processes. */
function getPidFile(pid: number): string | undefined {
  const dir = process.env.HALOCKSMITH_RUN_DIR
  return dir && join(dir, `worker-${pid}.pid`)
}
