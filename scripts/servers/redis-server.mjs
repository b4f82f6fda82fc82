// @ts-check
/**
 * Starts Redis servers for the demo, the tests and the benchmark. Each listens on 127.0.0.1 only, has persistence disabled, and never
 * outlives the process that started it, even if that process is killed.
 */
import { spawn } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { closeSync, existsSync, openSync, readFileSync, writeFileSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { BareRedis } from './bare-redis.mjs'
import { findRedisServer } from './find-redis.mjs'
import { poll } from './poll.mjs'
import { processState } from './processes.mjs'

/** @typedef {import('./find-redis.mjs').FoundServer} FoundServer */

/**
 * @typedef {object} StartOptions
 * @property {number} [port] default: a free port, retried if another process binds it first
 * @property {readonly string[]} [args] additional arguments, which override the defaults: `['--maxmemory', '8mb']`
 * @property {FoundServer} [redis] the executable; default: the result of `findRedisServer()`
 * @property {string} [password] sets `requirepass`; default: none
 * @property {string} [config] the contents of a configuration file, for settings that require one; the server may rewrite the file
 */

const HOST = '127.0.0.1'
/** Timeout for starting the server, for each command, and for the server's exit. */
const TIMEOUT_MS = 10_000
const POLL_MS = 3
const PORT_ATTEMPTS = 10
/**
 * Stays below the ephemeral range (32768 and up), where a client that reconnects to a closed port can connect to itself and prevent the
 * server from restarting. It also leaves room for the Cluster bus port, which is 10000 higher.
 */
const MIN_PORT = 12_000
const MAX_PORT = 32_000
const BUS_PORT_OFFSET = 10_000
/**
 * A port looks free until its server has started, and while that server is down. So each Vitest worker uses only every eighth port, which
 * includes the bus ports of its Cluster nodes.
 */
const PORT_STEP = 8
const FIRST_PORT = MIN_PORT + (Number(process.env.VITEST_POOL_ID ?? 0) % PORT_STEP)
const MAX_RECENT_PORTS = 250
/**
 * Kills the server at EOF on stdin, which occurs when the parent process exits, even by SIGKILL. It ignores terminal signals, so that
 * Ctrl-C does not kill it before it has cleaned up.
 */
const WATCHDOG_SCRIPT = `trap '' INT TERM HUP; read -r _; kill -9 "$1"; [ -z "$2" ] || rm -rf "$2"`

/**
 * Starts a server and resolves when it accepts commands.
 *
 * Its temporary directory is created in `HALOCKSMITH_RUN_DIR`, where the test run looks for leaked servers, or else in the system's
 * temporary directory.
 *
 * @param {StartOptions} [options]
 * @returns {Promise<RedisServer>}
 * @throws Error if no server is installed or it fails to start; the message includes the end of its log
 */
export async function startRedis({ port, redis, ...options } = {}) {
  const executable = redis ?? (await findRedisServer())
  if (executable.path === null) throw new Error(executable.reason)
  for (let attempt = 1; ; attempt++) {
    const server = new RedisServer(executable, port ?? (await freePort()), options)
    try {
      await server.start()
      return server
    } catch (error) {
      // Another process may have bound the port between the check and the server's bind.
      const isPortInUse = /** @type {NodeJS.ErrnoException} */ (error).code === 'EADDRINUSE'
      if (port !== undefined || attempt === PORT_ATTEMPTS || !isPortInUse) throw error
    }
  }
}

/** @type {number[]} the ports that this process has picked last */
const recentPorts = []

/** Returns a random port of this worker that is neither a recent one, nor in conflict with one as a Cluster bus port. */
function pickPort() {
  for (;;) {
    const port = FIRST_PORT + PORT_STEP * randomInt((MAX_PORT - MIN_PORT) / PORT_STEP)
    if (recentPorts.some((recent) => (recent - port) % BUS_PORT_OFFSET === 0)) continue
    if (recentPorts.push(port) > MAX_RECENT_PORTS) recentPorts.shift()
    return port
  }
}

/**
 * Returns an unused port on 127.0.0.1, outside the ephemeral range.
 *
 * @returns {Promise<number>}
 */
export async function freePort() {
  for (let attempt = 0; attempt < PORT_ATTEMPTS; attempt++) {
    const port = pickPort()
    if (await isPortFree(port)) return port
  }
  throw new Error(`no free port found between ${MIN_PORT} and ${MAX_PORT}`)
}

/** @returns {Promise<boolean>} whether this port of 127.0.0.1 can be bound now */
export function isPortFree(/** @type {number} */ port) {
  const probe = createServer()
  return new Promise((resolve) => probe.once('error', () => resolve(false)).listen(port, HOST, () => probe.close(() => resolve(true))))
}

/** A server owned by this process. Created by {@link startRedis}. */
export class RedisServer {
  host = HOST
  /** The working directory; empty after `stop()`. */
  dir = ''
  alive = false
  #executable
  #args
  #password
  #config
  /** @type {import('node:child_process').ChildProcess | undefined} */
  #child
  /** @type {Promise<void>} */
  #exited = Promise.resolve()

  /**
   * @param {FoundServer} executable
   * @param {number} port
   * @param {StartOptions} options
   */
  constructor(executable, port, { args = [], password, config }) {
    this.#executable = executable
    /** Unchanged by `restart`. */
    this.port = port
    /** Includes the password, if any. */
    this.url = `redis://${password === undefined ? '' : `:${encodeURIComponent(password)}@`}${HOST}:${port}`
    this.#args = args
    this.#password = password
    this.#config = config
  }

  get pid() {
    return this.#child?.pid ?? 0
  }

  /** Returns the server's output since its last start. */
  log() {
    try {
      return readFileSync(join(this.dir, 'redis.log'), 'utf8')
    } catch {
      return ''
    }
  }

  /** Starts the server, initially or after `kill`, and resolves when it accepts commands. */
  async start() {
    this.dir ||= await mkdtemp(join(process.env.HALOCKSMITH_RUN_DIR ?? tmpdir(), 'halocksmith-redis-'))
    const deadline = performance.now() + TIMEOUT_MS
    this.#launch()
    try {
      while (!(await this.#isReady())) {
        if (!this.alive) throw this.#startError()
        if (performance.now() > deadline) throw new Error(`redis-server on port ${this.port} not ready after ${TIMEOUT_MS} ms`)
        await delay(POLL_MS)
      }
    } catch (error) {
      await this.stop()
      throw error
    }
  }

  /** Kills the server, waits for it to exit and removes its directory. Idempotent. */
  async stop() {
    await this.kill('SIGKILL')
    if (this.dir === '') return
    await rm(this.dir, { recursive: true, force: true })
    this.dir = ''
  }

  /**
   * Sends a terminating signal and resolves when the server has exited. Its directory is kept for `start` and `restart`.
   *
   * @param {NodeJS.Signals} [signal] default SIGKILL
   */
  async kill(signal = 'SIGKILL') {
    if (!this.alive) return
    this.#child?.kill(signal)
    const timeout = new AbortController()
    await Promise.race([this.#exited, delay(TIMEOUT_MS, undefined, { signal: timeout.signal }).catch(() => {})])
    timeout.abort()
    if (processState(this.pid) !== 'gone') throw new Error(`redis-server ${this.pid} is still running ${TIMEOUT_MS} ms after ${signal}`)
  }

  /** Sends SIGSTOP and resolves when the server has stopped. Its connections stay open but get no replies. */
  async pause() {
    this.#child?.kill('SIGSTOP')
    // Signal delivery is asynchronous, so poll the process state.
    while (process.platform === 'linux' && processState(this.pid) === 'running') await delay(1)
  }

  /** SIGCONT. */
  resume() {
    this.#child?.kill('SIGCONT')
  }

  /**
   * Kills the server if it is running, and starts it again on the same port.
   *
   * @param {{ keepData?: boolean, args?: readonly string[] }} [options] `keepData` saves the dataset first; by default the server
   *   restarts empty. `args` replaces the original arguments
   */
  async restart({ keepData = false, args = this.#args } = {}) {
    this.resume()
    if (keepData && this.alive) await this.#save()
    await this.kill('SIGKILL')
    for (const data of keepData ? [] : ['dump.rdb', 'appendonlydir', 'appendonly.aof']) {
      await rm(join(this.dir, data), { recursive: true, force: true })
    }
    this.#args = args
    await this.start()
  }

  /** Retries, because SAVE fails while a background save for a new replica is running. */
  async #save() {
    await poll('the server saves its data', () => this.command('SAVE'), TIMEOUT_MS)
  }

  /**
   * Sends a command on a new connection and resolves with the reply.
   *
   * @param {(string | number | Buffer)[]} args
   * @returns {Promise<import('./resp.mjs').Reply>}
   * @throws ReplyError for an error reply; Error if the server is unreachable or does not reply within 10 s
   */
  async command(...args) {
    const client = await BareRedis.connect({ port: this.port, password: this.#password })
    const timer = setTimeout(() => client.close(), TIMEOUT_MS)
    try {
      return await client.command(...args)
    } finally {
      clearTimeout(timer)
      client.close()
    }
  }

  #launch() {
    const settings = ['--port', `${this.port}`, '--bind', HOST, '--daemonize', 'no', '--save', '', '--appendonly', 'no']
    settings.push('--repl-diskless-sync-delay', '0', '--dir', this.dir, '--pidfile', join(this.dir, 'redis.pid'))
    if (this.#password !== undefined) settings.push('--requirepass', this.#password)
    const file = join(this.dir, 'redis.conf')
    if (this.#config !== undefined && !existsSync(file)) writeFileSync(file, this.#config)
    const configArgs = this.#config === undefined ? [] : [file]
    const log = openSync(join(this.dir, 'redis.log'), 'w')
    const env = { ...process.env, ...this.#executable.env }
    // A separate process group shields the server from Ctrl-C. Only this process or the watchdog stops it.
    const child = spawn(this.#executable.path, [...configArgs, ...settings, ...this.#args], {
      stdio: ['ignore', log, log],
      env,
      detached: true,
    })
    closeSync(log)
    this.#child = child
    child.on('error', () => {})
    if (child.pid === undefined) return
    this.alive = true
    const watchdog = spawnWatchdog(child.pid, this.dir)
    this.#exited = new Promise((resolve) => {
      child.once('exit', () => {
        this.alive = false
        watchdog.kill('SIGKILL')
        resolve()
      })
    })
    // Neither the server nor its watchdog keeps this process alive; both exit when it does.
    child.unref()
  }

  #startError() {
    const log = this.log()
    const code = /Address already in use/i.test(log) ? 'EADDRINUSE' : 'START_FAILED'
    const lastLines = log.trimEnd().split('\n').slice(-5).join('\n')
    return Object.assign(new Error(`${this.#executable.path} on port ${this.port} exited during startup:\n${lastLines}`), { code })
  }

  /** @returns {Promise<boolean>} whether the server accepts commands and is not another server that bound the port first */
  async #isReady() {
    try {
      const info = await this.command('INFO')
      return info.includes(`process_id:${this.pid}\r\n`) && !info.includes('\nloading:1\r\n')
    } catch (error) {
      // An authentication or permission error also shows that the server has started.
      return /^(NOAUTH|NOPERM)/.test(/** @type {Error} */ (error).message)
    }
  }
}

/**
 * Spawns a watchdog that kills `pid` when this process exits.
 *
 * @param {number} pid negative for a process group
 * @param {string} dir removed after `pid` is killed; may be empty
 */
export function spawnWatchdog(pid, dir) {
  const watchdog = spawn('sh', ['-c', WATCHDOG_SCRIPT, 'watchdog', `${pid}`, dir], { stdio: ['pipe', 'ignore', 'ignore'], detached: true })
  watchdog.on('error', () => {})
  watchdog.unref()
  watchdog.stdin.on('error', () => {})
  const pipe = /** @type {import('node:net').Socket} */ (watchdog.stdin)
  pipe.unref()
  return watchdog
}
