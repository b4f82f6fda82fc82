// @ts-check
/** The size of an application that takes one lock, as one minified file with the library and the client that it needs. */
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { gzipSync } from 'node:zlib'
import { build } from 'rolldown'
import { getInstalledVersion } from '../../scripts/nested-packages.mjs'
import { BENCH_DIR, entryPoint } from '../harness/packages.mjs'

/** The result does not depend on the store. */
export const stores = ['sqlite']

/** @typedef {[title: string, packages: string[], code: string]} Application `packages` must be installed in this directory */

const MAIN = join(BENCH_DIR, 'application.mjs')

/** @param {string} subpath */
const locate = (subpath) => JSON.stringify(fileURLToPath(entryPoint(subpath)))

/** @type {(subpath: string, options?: string) => string} */
const lockWithHalocksmith = (subpath, options = '{ url }') => `import { createLocksmith } from ${locate(subpath)}
  createLocksmith(${options}).acquire('app')`

/** @type {Application[]} */
const APPLICATIONS = [
  ['`halocksmith/redis`, with its own client', [], lockWithHalocksmith('./redis')],
  [
    'redlock with ioredis',
    ['redlock', 'ioredis'],
    "import Redis from 'ioredis'; import Redlock from 'redlock'; new Redlock([new Redis(url)]).acquire(['app'], 30_000)",
  ],
  [
    'redis-semaphore with ioredis',
    ['redis-semaphore', 'ioredis'],
    "import Redis from 'ioredis'; import { Mutex } from 'redis-semaphore'; new Mutex(new Redis(url), 'app').acquire()",
  ],
  [
    '`halocksmith/postgres` with pg',
    ['pg'],
    `import pg from 'pg'; ${lockWithHalocksmith('./postgres', '{ client: new pg.Pool({ connectionString: url }) }')}`,
  ],
  [
    '`pg_advisory_lock` with pg',
    ['pg'],
    "import pg from 'pg'; new pg.Pool({ connectionString: url }).connect().then((client) => client.query('SELECT pg_advisory_lock(1)'))",
  ],
  ['`halocksmith/sqlite`, on `node:sqlite`', [], lockWithHalocksmith('./sqlite')],
  ['`halocksmith/lockfile`', [], `import lockfile from ${locate('./lockfile')}; lockfile.lock('app')`],
  ['proper-lockfile', ['proper-lockfile'], "import lockfile from 'proper-lockfile'; lockfile.lock('app')"],
]

/** @type {Application[]} */
const ENTRY_POINTS = ['./redis', './postgres', './mysql', './mongodb', './sqlite', '.'].map((subpath) => [
  `\`${subpath.replace('.', 'halocksmith')}\``,
  [],
  lockWithHalocksmith(subpath),
])

export async function run() {
  const columns = ['', 'kB', 'kB with gzip']
  return [
    { title: 'Whole applications, bundled and minified with Rolldown.', columns, rows: await measureAll(APPLICATIONS) },
    { title: 'The entry points of halocksmith, without database drivers.', columns, rows: await measureAll(ENTRY_POINTS) },
  ]
}

/** @param {Application[]} applications */
function measureAll(applications) {
  const installed = applications.filter(([, packages]) => packages.every((name) => getInstalledVersion(name, BENCH_DIR) !== undefined))
  return Promise.all(installed.map(measure))
}

/** @param {Application} application */
async function measure([title, , code]) {
  /** @type {import('rolldown').Plugin} */
  const application = {
    name: 'application',
    resolveId: (id) => (id === MAIN ? id : null),
    load: (id) => (id === MAIN ? `const url = process.env.URL\n${code}` : null),
  }
  const output = /** @type {const} */ ({ format: 'cjs', minify: true, codeSplitting: false })
  const built = await build({ input: MAIN, platform: 'node', plugins: [application], write: false, logLevel: 'silent', output })
  const file = Buffer.from(built.output[0].code)
  return [title, file.length / 1_000, gzipSync(file).length / 1_000]
}
