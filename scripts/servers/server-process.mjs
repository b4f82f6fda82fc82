// @ts-check
/** A database server for the demo, the tests and the benchmark. It has a temporary directory, and never outlives the process that started it. */

import { spawn } from 'node:child_process'
import { closeSync, existsSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { poll } from './poll.mjs'
import { freePort, spawnWatchdog } from './redis-server.mjs'

export const HOST = '127.0.0.1'
export const START_TIMEOUT_MS = 60_000

/** @param {readonly string[]} names @returns {string | undefined} the first of these programs on PATH or in /usr/sbin */
export function findProgram(names) {
  const dirs = [...(process.env.PATH ?? '').split(delimiter).filter((dir) => dir !== ''), '/usr/sbin']
  return dirs.flatMap((dir) => names.map((name) => join(dir, name))).find((path) => existsSync(path))
}

/** Subclasses implement `initialize`, `getCommand` and `isReady`. */
export class ServerProcess {
  port = 0
  dir = ''
  /** @type {import('node:child_process').ChildProcess | undefined} */
  #child
  /** @type {Promise<unknown>} */
  #exited = Promise.resolve()

  /** @param {string} name */
  constructor(name) {
    this.name = name
  }

  /** Undefined unless the server is running. */
  get pid() {
    return this.#child?.pid
  }

  get dataDir() {
    return join(this.dir, 'data')
  }

  /** Fills the data directory. */
  async initialize() {}

  /** @returns {{ file: string, args: string[], uid?: number, gid?: number }} */
  getCommand() {
    throw new Error(`${this.name} has no command`)
  }

  async isReady() {
    return true
  }

  /** Creates the directory, fills it with `populate`, and starts the server. */
  async create(populate = () => this.initialize()) {
    this.dir = await mkdtemp(join(tmpdir(), `halocksmith-${this.name}-`))
    try {
      await populate()
      this.port ||= await freePort()
      await this.start()
      return this
    } catch (error) {
      await this.dispose()
      throw error
    }
  }

  /** Starts the server and resolves when it accepts queries. */
  async start() {
    const isReady = async () => {
      // Right after a kill, leftovers of the old server can make the new one fail to start, so spawn it again.
      if (this.#child === undefined) this.#spawn()
      return this.isReady()
    }
    await poll(`${this.name} accepts queries`, isReady, START_TIMEOUT_MS).catch((error) => {
      throw new Error(`${error.message}\n${readFileSync(join(this.dir, 'log'), 'utf8').slice(-2_000)}`, { cause: error.cause })
    })
  }

  /** Stops the server immediately, like a crash, and keeps its data. @param {'SIGQUIT' | 'SIGKILL'} [signal] */
  async stop(signal = 'SIGKILL') {
    this.#child?.kill(signal)
    const timer = setTimeout(() => this.#child?.kill('SIGKILL'), START_TIMEOUT_MS)
    await this.#exited
    clearTimeout(timer)
  }

  /** Stops the server and removes its directory. */
  async dispose() {
    await this.stop()
    await rm(this.dir, { recursive: true, force: true, maxRetries: 10 })
  }

  #spawn() {
    const { file, args, ...user } = this.getCommand()
    const log = openSync(join(this.dir, 'log'), 'a')
    // A separate process group shields the server from Ctrl-C. Only this process or the watchdog stops it.
    const child = spawn(file, args, { ...user, cwd: this.dir, stdio: ['ignore', log, log], detached: true })
    closeSync(log)
    const watchdog = child.pid === undefined ? undefined : spawnWatchdog(child.pid, this.dir)
    // The test run uses this pid file to find leaked processes.
    const pidFile = process.env.HALOCKSMITH_RUN_DIR && join(process.env.HALOCKSMITH_RUN_DIR, `${this.name}-${child.pid}.pid`)
    if (pidFile) writeFileSync(pidFile, `${child.pid}`)
    this.#child = child
    this.#exited = new Promise((resolve) => child.once('exit', resolve).once('error', resolve)).then(() => {
      watchdog?.kill('SIGKILL')
      this.#child = undefined
      if (pidFile) rmSync(pidFile, { force: true })
    })
  }
}
