// @ts-check
/**
 * Starts PostgreSQL servers for the demo, the tests and the benchmark: on 127.0.0.1 only, in a folder of their own, and never outliving the process that started them.
 */

import { execFile, execFileSync, spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { closeSync, existsSync, openSync, readdirSync, realpathSync } from 'node:fs'
import { chown, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { promisify } from 'node:util'
import { freePort, guard } from './redis-server.mjs'

export const HOST = '127.0.0.1'
export const NO_POSTGRES =
  'there is no PostgreSQL server (initdb, postgres) on PATH. Install one, such as the package postgresql (Debian, Homebrew)'

/** Debian puts the server's programs here, by version, and not on the path. */
const DEBIAN = '/usr/lib/postgresql'
/** As whom they run where root starts them: the first that is there. */
const USERS = ['postgres', 'nobody']
const RUN_MS = 60_000
const START_MS = 20_000
const STOP_MS = 10_000
const POLL_MS = 20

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

/**
 * Makes the data of an empty server, whose owner is `postgres`, in `data` below a folder.
 *
 * @param {string} folder
 * @param {string} password
 */
export async function makeData(folder, password) {
  const file = join(folder, 'password')
  await writeFile(file, password, { mode: 0o600 })
  await own(file)
  const access = ['-U', 'postgres', '-A', 'scram-sha-256', `--pwfile=${file}`]
  await runProgram('initdb', ['-D', join(folder, 'data'), ...access, '-E', 'UTF8', '--locale=C', '--no-sync'], folder)
}

/**
 * Starts a server on the data in a folder; it writes to `log` there. Ask it until it answers.
 *
 * @param {string} folder
 * @param {number} port
 * @param {Readonly<Record<string, string | number>>} settings as in `postgresql.conf`
 * @returns {{ child: import('node:child_process').ChildProcess, gone: Promise<void> }}
 */
export function spawnPostgres(folder, port, settings) {
  // Where it exists, a socket of the system's own folder might be refused to whoever is not its package's user.
  const all = Object.entries({ unix_socket_directories: '', ...settings }).flatMap(([name, value]) => ['-c', `${name}=${value}`])
  const log = openSync(join(folder, 'log'), 'a')
  const args = ['-D', join(folder, 'data'), '-h', HOST, '-p', `${port}`, ...all]
  // In a group of its own, which Ctrl-C does not reach: when it ends is up to this process, or to the guardian.
  const child = spawn(fileOf('postgres'), args, { ...notRoot(), cwd: folder, stdio: ['ignore', log, log], detached: true })
  closeSync(log)
  const guardian = guard(child.pid ?? 0, folder)
  /** @type {Promise<void>} */
  const gone = new Promise((resolve) => {
    const end = () => {
      guardian.kill('SIGKILL')
      resolve()
    }
    child.once('exit', end).once('error', end)
  })
  return { child, gone }
}

/**
 * @typedef {object} TemporaryPostgres
 * @property {string} address the URL of the superuser, without a database
 * @property {number} pid of the postmaster
 * @property {() => Promise<void>} stop ends the server and its connections at once, and removes its folder
 */

/**
 * Starts an empty server in a temporary folder, and resolves when it accepts connections.
 *
 * @param {Readonly<Record<string, string | number>>} settings as in `postgresql.conf`
 * @returns {Promise<TemporaryPostgres>}
 */
export async function startTemporaryPostgres(settings) {
  const folder = await mkdtemp(join(tmpdir(), 'halocksmith-postgres-'))
  /** @type {ReturnType<typeof spawnPostgres> | undefined} */
  let server
  const stop = async () => {
    server?.child.kill('SIGQUIT')
    const timer = setTimeout(() => server?.child.kill('SIGKILL'), STOP_MS)
    await server?.gone
    clearTimeout(timer)
    await rm(folder, { recursive: true, force: true })
  }
  try {
    const password = randomUUID()
    await own(folder)
    await makeData(folder, password)
    const port = await freePort()
    server = spawnPostgres(folder, port, settings)
    const address = `postgres://postgres:${password}@${HOST}:${port}`
    await untilReady(address, server.child)
    return { address, pid: server.child.pid ?? 0, stop }
  } catch (error) {
    await stop()
    throw error
  }
}

/**
 * @param {string} address
 * @param {import('node:child_process').ChildProcess} child
 */
async function untilReady(address, child) {
  const { default: pg } = await import('pg')
  for (const endMs = performance.now() + START_MS; ; await delay(POLL_MS)) {
    const client = new pg.Client({ connectionString: `${address}/postgres`, connectionTimeoutMillis: START_MS })
    client.on('error', () => {})
    try {
      await client.connect()
      return await client.end()
    } catch (error) {
      if (child.exitCode !== null || performance.now() > endMs) throw error
    }
  }
}

/** @param {string} program */
function fileOf(program) {
  const folder = findPostgres()
  if (folder === undefined) throw new Error(NO_POSTGRES)
  return join(folder, program)
}
