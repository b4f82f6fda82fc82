// @ts-check
/** Finds an installed Redis or Valkey server for the demo, the tests and the benchmark. */
import { execFile } from 'node:child_process'
import { delimiter, resolve } from 'node:path'
import { promisify } from 'node:util'

/**
 * @typedef {object} FoundServer
 * @property {string} path the executable
 * @property {string} version such as `redis-server 7.0.15`
 * @property {Record<string, string>} [env] additional environment variables for the server
 */

/**
 * @typedef {object} NoServer
 * @property {null} path
 * @property {string} reason one line that says what is missing and how to get it
 */

const NO_REDIS = 'redis-server or valkey-server not found on PATH. Install a package such as redis-server (Debian) or redis (Homebrew)'
const VERSION_TIMEOUT_MS = 10_000

/** @returns {Promise<FoundServer | NoServer>} the first `redis-server` on PATH that runs, or else the first `valkey-server` */
export async function findRedisServer() {
  const dirs = (process.env.PATH ?? '').split(delimiter).filter((dir) => dir !== '')
  for (const path of ['redis-server', 'valkey-server'].flatMap((name) => dirs.map((dir) => resolve(dir, name)))) {
    const result = await promisify(execFile)(path, ['--version'], { timeout: VERSION_TIMEOUT_MS }).catch(() => undefined)
    if (result === undefined) continue
    // Valkey also installs itself under the name redis-server.
    const name = /valkey/i.test(result.stdout) ? 'valkey-server' : 'redis-server'
    return { path, version: `${name} ${/\bv=(\S+)/.exec(result.stdout)?.[1] ?? 'of unknown version'}` }
  }
  return { path: null, reason: NO_REDIS }
}
