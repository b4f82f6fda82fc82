// @ts-check
/**
 * Starts PostgreSQL servers for the demo, the tests and the benchmark. Each listens on 127.0.0.1 only, uses its own temporary directory,
 * and never outlives the process that started it.
 */

import { execFile, execFileSync, spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { closeSync, existsSync, openSync, readdirSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { chown, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { poll } from './poll.mjs'
import { freePort, spawnWatchdog } from './redis-server.mjs'

export const HOST = '127.0.0.1'
export const NO_POSTGRES = 'PostgreSQL (initdb, postgres) not found on PATH. Install a package such as postgresql (Debian, Homebrew)'

/** Debian installs the server binaries here, in one directory per version, and not on PATH. */
const DEBIAN_DIR = '/usr/lib/postgresql'
/** When this process is root, servers run as the first of these users that exists. */
const USERS = ['postgres', 'nobody']
const PROGRAM_TIMEOUT_MS = 60_000
/** Allows for a long crash recovery on a slow machine. */
export const START_TIMEOUT_MS = 30_000

/** @returns {string | undefined} the bin directory of the first installation on PATH, or else of Debian's newest version */
export function findPostgres() {
  const versions = existsSync(DEBIAN_DIR) ? readdirSync(DEBIAN_DIR).sort((a, b) => Number(b) - Number(a)) : []
  const onPath = (process.env.PATH ?? '').split(delimiter).filter((dir) => dir !== '')
  const dirs = [...onPath, ...versions.map((version) => join(DEBIAN_DIR, version, 'bin'))]
  const dir = dirs.find((candidate) => ['initdb', 'postgres'].every((program) => existsSync(join(candidate, program))))
  // PATH may contain symlinks to only some of the binaries.
  return dir && dirname(realpathSync(join(dir, 'postgres')))
}

/**
 * Returns spawn options for an unprivileged user if this process is root, because database servers do not run as root.
 *
 * @returns {{ uid?: number, gid?: number }}
 */
export function getUnprivilegedUser() {
  if (process.getuid?.() !== 0) return {}
  for (const user of USERS) {
    try {
      const getId = (/** @type {string} */ flag) => Number(execFileSync('id', [flag, user], { encoding: 'utf8', stdio: 'pipe' }))
      return { uid: getId('-u'), gid: getId('-g') }
    } catch {
      // The user does not exist.
    }
  }
  throw new Error(`a database server cannot run as root, and none of these users exists: ${USERS.join(', ')}`)
}

/**
 * Makes the server's user the owner of a file.
 *
 * @param {string} path
 */
export async function chownToServerUser(path) {
  const { uid, gid } = getUnprivilegedUser()
  if (uid !== undefined && gid !== undefined) await chown(path, uid, gid)
}

/**
 * Runs a PostgreSQL binary and resolves when it exits.
 *
 * @param {string} program
 * @param {readonly string[]} args
 * @param {string} dir the working directory
 * @param {Readonly<Record<string, string>>} [env] additional environment variables
 */
export async function runProgram(program, args, dir, env = {}) {
  await promisify(execFile)(findBinary(program), args, {
    ...getUnprivilegedUser(),
    cwd: dir,
    env: { ...process.env, ...env },
    timeout: PROGRAM_TIMEOUT_MS,
  })
}

/** A server in a temporary directory. Its superuser is `postgres`. */
export class Postgres {
  port = 0
  dir = ''
  /** @type {import('node:child_process').ChildProcess | undefined} */
  #child
  /** @type {Promise<unknown>} */
  #exited = Promise.resolve()

  /** @param {Record<string, string | number>} settings as in `postgresql.conf` */
  constructor(settings, password = String(randomUUID())) {
    this.settings = settings
    this.password = password
  }

  /** The postmaster's pid while it is running. */
  get pid() {
    return this.#child?.pid
  }

  get dataDir() {
    return join(this.dir, 'data')
  }

  /** @param {{ user?: string, password?: string, port?: number, database?: string }} [login] */
  url({ user = 'postgres', password = this.password, port = this.port, database = 'postgres' } = {}) {
    return `postgres://${encodeURIComponent(user)}:${encodeURIComponent(password)}@${HOST}:${port}/${encodeURIComponent(database)}`
  }

  /** Creates the directory and starts the server. @param {() => Promise<void>} [populate] writes the data directory; default: initdb */
  async create(populate = () => this.initialize()) {
    this.dir = await mkdtemp(join(tmpdir(), 'halocksmith-postgres-'))
    try {
      await chownToServerUser(this.dir)
      await populate()
      this.port ||= await freePort()
      await this.start()
      return this
    } catch (error) {
      await this.dispose()
      throw error
    }
  }

  async initialize() {
    const file = join(this.dir, 'password')
    await writeFile(file, this.password, { mode: 0o600 })
    await chownToServerUser(file)
    const authArgs = ['-U', 'postgres', '-A', 'scram-sha-256', `--pwfile=${file}`]
    await runProgram('initdb', ['-D', this.dataDir, ...authArgs, '-E', 'UTF8', '--locale=C', '--no-sync'], this.dir)
  }

  /** Starts the server and resolves when it accepts queries. */
  async start() {
    const isReady = async () => {
      // Right after a kill, leftovers of the old server can make the new one fail to start, so spawn it again.
      if (this.#child === undefined) this.#spawn()
      return (await this.query('SHOW data_directory'))[0].data_directory === this.dataDir
    }
    await poll('PostgreSQL accepts queries', isReady, START_TIMEOUT_MS).catch((error) => {
      throw new Error(`${error.message}\n${readFileSync(join(this.dir, 'log'), 'utf8').slice(-2_000)}`, { cause: error.cause })
    })
  }

  /** Stops the server immediately, like a crash, and keeps its data. @param {'SIGQUIT' | 'SIGKILL'} [signal] */
  async stop(signal = 'SIGQUIT') {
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

  /** Opens a connection, which the caller must close. @param {Parameters<Postgres['url']>[0]} [login] */
  async connect(login) {
    const { default: pg } = await import('pg')
    const client = new pg.Client({
      connectionString: this.url(login),
      connectionTimeoutMillis: START_TIMEOUT_MS,
      application_name: 'the test',
    })
    // A pending query rejects with the same error.
    client.on('error', () => {})
    await client.connect()
    return client
  }

  /**
   * Runs one statement, or several without parameters, on a new connection.
   *
   * @param {string} text
   * @param {readonly unknown[]} [values]
   * @param {Parameters<Postgres['url']>[0]} [login]
   * @returns {Promise<any[]>} the rows
   */
  async query(text, values, login) {
    const client = await this.connect(login)
    const { rows } = await client.query(text, /** @type {unknown[]} */ (values)).finally(() => client.end())
    return rows
  }

  #spawn() {
    // The default socket directory may be writable only by the package's user.
    const settings = Object.entries({ unix_socket_directories: '', ...this.settings }).flatMap(([name, value]) => [
      '-c',
      `${name}=${value}`,
    ])
    const log = openSync(join(this.dir, 'log'), 'a')
    const args = ['-D', this.dataDir, '-h', HOST, '-p', `${this.port}`, ...settings]
    // A separate process group shields the server from Ctrl-C. Only this process or the watchdog stops it.
    const child = spawn(findBinary('postgres'), args, {
      ...getUnprivilegedUser(),
      cwd: this.dir,
      stdio: ['ignore', log, log],
      detached: true,
    })
    closeSync(log)
    const watchdog = child.pid === undefined ? undefined : spawnWatchdog(child.pid, this.dir)
    // The test run uses this pid file to find leaked processes.
    const pidFile = process.env.HALOCKSMITH_RUN_DIR && join(process.env.HALOCKSMITH_RUN_DIR, `postgres-${child.pid}.pid`)
    if (pidFile) writeFileSync(pidFile, `${child.pid}`)
    this.#child = child
    this.#exited = new Promise((resolve) => child.once('exit', resolve).once('error', resolve)).then(() => {
      watchdog?.kill('SIGKILL')
      this.#child = undefined
      if (pidFile) rmSync(pidFile, { force: true })
    })
  }
}

/** @param {string} program */
function findBinary(program) {
  const dir = findPostgres()
  if (dir === undefined) throw new Error(NO_POSTGRES)
  return join(dir, program)
}
