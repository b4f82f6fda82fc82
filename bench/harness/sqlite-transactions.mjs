// @ts-check
/** Counts the SQLite transactions of this process, because there is no server that could. This slows them down slightly. */
import { createRequire } from 'node:module'

const require = createRequire(import.meta.url)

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
