// @ts-check
/**
 * Starts PostgreSQL servers for the demo, the tests and the benchmark. Each listens on 127.0.0.1 only, uses its own temporary directory,
 * and never outlives the process that started it.
 */

import { execFile, execFileSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { existsSync, readdirSync, realpathSync } from 'node:fs'
import { chown, writeFile } from 'node:fs/promises'
import { delimiter, dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { HOST, ServerProcess, START_TIMEOUT_MS } from './server-process.mjs'

export { HOST, START_TIMEOUT_MS }
export const NO_POSTGRES = 'PostgreSQL (initdb, postgres) not found on PATH. Install a package such as postgresql (Debian, Homebrew)'

/** Debian installs the server binaries here, in one directory per version, and not on PATH. */
const DEBIAN_DIR = '/usr/lib/postgresql'
/** When this process is root, servers run as the first of these users that exists. */
const USERS = ['postgres', 'nobody']
const PROGRAM_TIMEOUT_MS = 60_000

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
export class Postgres extends ServerProcess {
  /** @param {Record<string, string | number>} settings as in `postgresql.conf` */
  constructor(settings, password = String(randomUUID())) {
    super('postgres')
    this.settings = settings
    this.password = password
  }

  /** @param {{ user?: string, password?: string, port?: number, database?: string }} [login] */
  url({ user = 'postgres', password = this.password, port = this.port, database = 'postgres' } = {}) {
    return `postgres://${encodeURIComponent(user)}:${encodeURIComponent(password)}@${HOST}:${port}/${encodeURIComponent(database)}`
  }

  /** @override */
  create(populate = () => this.initialize()) {
    return super.create(() => chownToServerUser(this.dir).then(populate))
  }

  /** @override */
  async initialize() {
    const file = join(this.dir, 'password')
    await writeFile(file, this.password, { mode: 0o600 })
    await chownToServerUser(file)
    const authArgs = ['-U', 'postgres', '-A', 'scram-sha-256', `--pwfile=${file}`]
    await runProgram('initdb', ['-D', this.dataDir, ...authArgs, '-E', 'UTF8', '--locale=C', '--no-sync'], this.dir)
  }

  /** @override */
  async isReady() {
    return (await this.query('SHOW data_directory'))[0].data_directory === this.dataDir
  }

  /**
   * @override
   * @param {'SIGQUIT' | 'SIGKILL'} [signal]
   */
  stop(signal = 'SIGQUIT') {
    return super.stop(signal)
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

  /** @override */
  getCommand() {
    // The default socket directory may be writable only by the package's user.
    const settings = Object.entries({ unix_socket_directories: '', ...this.settings }).flatMap(([name, value]) => [
      '-c',
      `${name}=${value}`,
    ])
    const args = ['-D', this.dataDir, '-h', HOST, '-p', `${this.port}`, ...settings]
    return { file: findBinary('postgres'), args, ...getUnprivilegedUser() }
  }
}

/** @param {string} program */
function findBinary(program) {
  const dir = findPostgres()
  if (dir === undefined) throw new Error(NO_POSTGRES)
  return join(dir, program)
}
