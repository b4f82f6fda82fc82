// @ts-check
/** How much longer a process takes to start that loads a library, and until it has been granted its first lock: what functions and command lines have. */
import { fileURLToPath } from 'node:url'
import { contenders } from '../contenders/index.mjs'
import { measuredOnly } from '../harness/compare.mjs'
import { missingPackages } from '../harness/packages.mjs'
import { comparePrograms } from '../harness/programs.mjs'

export const name = 'import'
export const title = 'Start of a process'

const MAIN = fileURLToPath(new URL('../../dist/main.cjs', import.meta.url))
const OURS = 'halocksmith'
const CONNECTED = 'halocksmith-connected'
/** Each with the client that it can't do without. */
const LIBRARIES = [
  ...['redlock', 'redis-semaphore', 'redlock-universal'].map((id) => requiring(id, 'ioredis')),
  { id: '@verrou/core', title: '@verrou/core and ioredis', packages: ['@verrou/core', 'ioredis'], code: verrou() },
  requiring('simple-redis-mutex', 'redis'),
]
/** Each is a file of `contenders/`. */
const LOCKERS = ['halocksmith', 'halocksmith-ioredis', 'raw', 'redlock', 'redis-semaphore', 'verrou', 'simple-redis-mutex']
const LIMITS_MS = new Map([
  [OURS, 15],
  [CONNECTED, 60],
])
/** The first lock against redlock's, each above bare Node. */
const FIRST_LOCK_LIMIT = 1
/** Many rounds even in a quick run: a process that the machine holds up takes three times as long, and of three rounds that may be two. */
const EFFORT = {
  full: { rounds: 21, libraries: LIBRARIES, lockers: LOCKERS },
  quick: { rounds: 7, libraries: [], lockers: LOCKERS.slice(0, 1) },
  tiny: { rounds: 1, libraries: [], lockers: LOCKERS.slice(0, 1) },
}

/**
 * @param {string} id
 * @param {string} client
 */
function requiring(id, client) {
  return { id, title: `${id} and ${client}`, packages: [id, client], code: `require('${id}'); require('${client}')` }
}

/** It can be imported only. */
function verrou() {
  return `require('ioredis'); Promise.all([import('@verrou/core'), import('@verrou/core/drivers/redis')])`
}

/** @param {import('./index.mjs').Bench} bench */
export async function run({ server, effort }) {
  const { rounds, libraries, lockers } = EFFORT[effort]
  const present = libraries.filter(({ packages }) => missingPackages(packages).length === 0)
  const loading = `require(${JSON.stringify(MAIN)})`
  const making = `${loading}.createLocksmith({ url: ${JSON.stringify(server.url)} }); process.exit()`
  const imports = [
    { id: 'bare', title: 'bare Node', code: '' },
    { id: OURS, title: 'halocksmith', code: loading },
    { id: CONNECTED, title: 'halocksmith and a locksmith for Redis', code: making },
    ...present,
  ].map(({ id, title: who, code }) => ({ id, title: who, args: ['-e', code] }))
  const { present: locking, notes } = await contenders(lockers)
  const asModule = (/** @type {string} */ code) => ['--input-type=module', '-e', code]
  const firstLocks = [
    { id: 'bare', title: 'bare Node', args: asModule('process.exit()') },
    ...locking.map(({ id, title: who, kind }) => ({ id, title: who, kind, args: asModule(lockOnce(id, server.url)) })),
  ]
  const [importing, firstLock] = [await comparePrograms(imports, rounds), await comparePrograms(firstLocks, rounds)]
  const tables = Object.entries({
    'Until it has loaded a library': importing,
    'Until its first lock was granted and released, on a server on this machine': firstLock,
  }).map(([what, measured]) => ({
    title: `${what}; ${rounds} processes each, in turns.`,
    columns: ['', 'ms more than bare Node', 'ms'],
    rows: measured.map(({ title: who, aboveBareMs, totalMs }) => [who, aboveBareMs, totalMs]),
  }))
  const figures = importing.flatMap(({ id, title: who, aboveBareMs }) => {
    const limit = LIMITS_MS.get(id)
    return limit === undefined ? [] : [{ what: `start with ${who}, above bare Node`, measured: aboveBareMs, limit, unit: 'ms' }]
  })
  const redlockMs = firstLock.find(({ id }) => id === 'redlock')?.aboveBareMs ?? Number.NaN
  for (const { title: who, aboveBareMs } of firstLock.filter(({ kind }) => kind === 'ours')) {
    figures.push({ what: `first lock of ${who}, against redlock`, measured: aboveBareMs / redlockMs, limit: FIRST_LOCK_LIMIT, unit: '×' })
  }
  const absent = libraries.filter((one) => !present.includes(one)).map((one) => `Left out: ${one.title} (not installed).`)
  return {
    tables,
    figures: measuredOnly(figures),
    notes: [...absent, ...notes],
    numbers: { rounds, contenders: firstLock, imports: importing },
  }
}

/**
 * @param {string} id
 * @param {string} url
 */
function lockOnce(id, url) {
  return `import { connect } from './contenders/${id}.mjs'
const locker = await connect(${JSON.stringify(url)})
const held = await locker.acquire('first of ${id}')
await held.release()
process.exit()`
}

/** Nothing is measured in workers. */
export async function makeWorker() {
  return {}
}
