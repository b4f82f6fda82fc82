// @ts-check
/**
 * Starts PostgreSQL servers for the demo, the tests and the benchmark: on 127.0.0.1 only, in a folder of their own, and never outliving the process that started them.
 */

import { execFile, execFileSync, spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { closeSync, existsSync, openSync, readdirSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { chown, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { poll } from './poll.mjs'
import { freePort, guard } from './redis-server.mjs'

export const HOST = '127.0.0.1'
export const NO_POSTGRES =
  'there is no PostgreSQL server (initdb, postgres) on PATH. Install one, such as the package postgresql (Debian, Homebrew)'

/** Debian puts the server's programs here, by version, and not on the path. */
const DEBIAN = '/usr/lib/postgresql'
/** As whom they run where root starts them: the first that is there. */
const USERS = ['postgres', 'nobody']
const RUN_MS = 60_000
/** A slow machine may need this long for a server that has much to recover. */
export const START_MS = 30_000

/** @returns {string | undefined} the folder with the programs of one version: the first on the path, else the newest of Debian's */
export function findPostgres() {
  const versions = existsSync(DEBIAN) ? readdirSync(DEBIAN).sort((a, b) => Number(b) - Number(a)) : []
  const onPath = (process.env.PATH ?? '').split(delimiter).filter((folder) => folder !== '')
  const folders = [...onPath, ...versions.map((version) => join(DEBIAN, version, 'bin'))]
  const folder = folders.find((one) => ['initdb', 'postgres'].every((program) => existsSync(join(one, program))))
  // On the path there may be links to some of them.
  return folder && dirname(realpathSync(join(folder, 'postgres')))
}

/**
 * Database servers refuse to run as root. Nothing is changed for anybody else.
 *
 * @returns {{ uid?: number, gid?: number }}
 */
export function notRoot() {
  if (process.getuid?.() !== 0) return {}
  for (const user of USERS) {
    try {
      const idOf = (/** @type {string} */ which) => Number(execFileSync('id', [which, user], { encoding: 'utf8', stdio: 'pipe' }))
      return { uid: idOf('-u'), gid: idOf('-g') }
    } catch {
      // There is no such user here.
    }
  }
  throw new Error(`a database server can't run as root, and none of these users is there: ${USERS.join(', ')}`)
}

/**
 * Gives a file to the user whom the server runs as.
 *
 * @param {string} path
 */
export async function own(path) {
  const { uid, gid } = notRoot()
  if (uid !== undefined && gid !== undefined) await chown(path, uid, gid)
}

/**
 * Runs one of PostgreSQL's own programs, and resolves when it has ended.
 *
 * @param {string} program
 * @param {readonly string[]} args
 * @param {string} folder where it runs
 * @param {Readonly<Record<string, string>>} [env] besides that of this process
 */
export async function runProgram(program, args, folder, env = {}) {
  await promisify(execFile)(fileOf(program), args, { ...notRoot(), cwd: folder, env: { ...process.env, ...env }, timeout: RUN_MS })
}

/** A server in a temporary folder. Its superuser is `postgres`. */
export class Postgres {
  port = 0
  folder = ''
  /** @type {import('node:child_process').ChildProcess | undefined} */
  #child
  /** @type {Promise<unknown>} */
  #gone = Promise.resolve()

  /** @param {Record<string, string | number>} settings as in `postgresql.conf` */
  constructor(settings, password = String(randomUUID())) {
    this.settings = settings
    this.password = password
  }

  /** Of the postmaster, while it runs. */
  get pid() {
    return this.#child?.pid
  }

  get data() {
    return join(this.folder, 'data')
  }

  /** @param {{ user?: string, password?: string, port?: number, database?: string }} [login] */
  url({ user = 'postgres', password = this.password, port = this.port, database = 'postgres' } = {}) {
    return `postgres://${encodeURIComponent(user)}:${encodeURIComponent(password)}@${HOST}:${port}/${encodeURIComponent(database)}`
  }

  /** Creates its folder and data, and starts it. @param {() => Promise<void>} [fill] writes the data; default: an empty database */
  async create(fill = () => this.initialize()) {
    this.folder = await mkdtemp(join(tmpdir(), 'halocksmith-postgres-'))
    try {
      await own(this.folder)
      await fill()
      this.port ||= await freePort()
      await this.start()
      return this
    } catch (error) {
      await this.dispose()
      throw error
    }
  }

  async initialize() {
    const file = join(this.folder, 'password')
    await writeFile(file, this.password, { mode: 0o600 })
    await own(file)
    const access = ['-U', 'postgres', '-A', 'scram-sha-256', `--pwfile=${file}`]
    await runProgram('initdb', ['-D', this.data, ...access, '-E', 'UTF8', '--locale=C', '--no-sync'], this.folder)
  }

  /** Resolves when it answers. */
  async start() {
    const answers = async () => {
      // For a moment after a kill, what is left of the old server keeps the new one from starting.
      if (this.#child === undefined) this.#spawn()
      return (await this.query('SHOW data_directory'))[0].data_directory === this.data
    }
    await poll('PostgreSQL answers', answers, START_MS).catch((error) => {
      throw new Error(`${error.message}\n${readFileSync(join(this.folder, 'log'), 'utf8').slice(-2_000)}`, { cause: error.cause })
    })
  }

  /** Ends it at once, as in a crash. Its data stays. @param {'SIGQUIT' | 'SIGKILL'} [signal] */
  async stop(signal = 'SIGQUIT') {
    this.#child?.kill(signal)
    const timer = setTimeout(() => this.#child?.kill('SIGKILL'), START_MS)
    await this.#gone
    clearTimeout(timer)
  }

  /** Stops it, and removes its folder. */
  async dispose() {
    await this.stop()
    await rm(this.folder, { recursive: true, force: true, maxRetries: 10 })
  }

  /** A connection that the caller ends. @param {Parameters<Postgres['url']>[0]} [login] */
  async connect(login) {
    const { default: pg } = await import('pg')
    const client = new pg.Client({ connectionString: this.url(login), connectionTimeoutMillis: START_MS, application_name: 'the test' })
    // A pending query rejects with the same error.
    client.on('error', () => {})
    await client.connect()
    return client
  }

  /**
   * Runs one statement, or several without values, on a connection of its own.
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
    // The system's folder for sockets may be writable only by the package's user.
    const settings = Object.entries({ unix_socket_directories: '', ...this.settings }).flatMap(([name, value]) => [
      '-c',
      `${name}=${value}`,
    ])
    const log = openSync(join(this.folder, 'log'), 'a')
    const args = ['-D', this.data, '-h', HOST, '-p', `${this.port}`, ...settings]
    // In a group of its own, which Ctrl-C does not reach: when it ends is up to this process, or to the guardian.
    const child = spawn(fileOf('postgres'), args, { ...notRoot(), cwd: this.folder, stdio: ['ignore', log, log], detached: true })
    closeSync(log)
    const guardian = child.pid === undefined ? undefined : guard(child.pid, this.folder)
    // The test run looks there for processes that were left over.
    const note = process.env.HALOCKSMITH_RUN_FOLDER && join(process.env.HALOCKSMITH_RUN_FOLDER, `postgres-${child.pid}.pid`)
    if (note) writeFileSync(note, `${child.pid}`)
    this.#child = child
    this.#gone = new Promise((resolve) => child.once('exit', resolve).once('error', resolve)).then(() => {
      guardian?.kill('SIGKILL')
      this.#child = undefined
      if (note) rmSync(note, { force: true })
    })
  }
}

/** @param {string} program */
function fileOf(program) {
  const folder = findPostgres()
  if (folder === undefined) throw new Error(NO_POSTGRES)
  return join(folder, program)
}
