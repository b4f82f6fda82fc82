// @ts-check
/** Counts the SQLite transactions of this process, because there is no server that could. This slows them down slightly. */
import { createRequire } from 'node:module'
import { entryPoint } from './packages.mjs'
import { callAll } from './workers.mjs'

/** Finds the same copy of the driver as the measured package. */
const require = createRequire(entryPoint('.'))

/**
 * Creates a meter for the requests of these workers. On SQLite, a request is a transaction, even one that writes nothing, and the workers
 * need a method `getTransactionCount` from {@link countSqliteTransactions}.
 *
 * @param {import('./stores.mjs').Store} store
 * @param {readonly import('./workers.mjs').Worker[]} workers
 * @param {() => Promise<unknown>} exercise runs the workload once, to calibrate the meter
 * @returns {Promise<import('./stores.mjs').Meter>}
 */
export async function createWorkerMeter(store, workers, exercise) {
  const meter = await store.meter(exercise)
  if (store.name !== 'sqlite') return meter
  return async () => {
    const counts = await callAll(workers, 'getTransactionCount')
    return { requests: counts.reduce((sum, count) => sum + count, 0), executingUs: 0 }
  }
}

/** Must be called before the store is opened. Returns a function that reads the count. */
export function countSqliteTransactions() {
  const path = require.resolve(process.versions.sqlite ? 'node:sqlite' : '@photostructure/sqlite')
  const driver = require(path)
  const { DatabaseSync } = driver
  let count = 0

  /** @param {string} file */
  function CountingDatabase(file) {
    const db = new DatabaseSync(file)
    const prepare = (/** @type {string} */ sql) => {
      const statement = db.prepare(sql)
      const commit = () => {
        count += 1
        return statement.run()
      }
      return sql === 'COMMIT' ? { run: commit } : statement
    }
    return { prepare, exec: db.exec.bind(db), close: db.close.bind(db) }
  }

  // The package's exports are read-only. The built-in module is not in the cache.
  const cached = require.cache[path]
  if (cached === undefined) driver.DatabaseSync = CountingDatabase
  else cached.exports = { DatabaseSync: CountingDatabase }
  return () => count
}
