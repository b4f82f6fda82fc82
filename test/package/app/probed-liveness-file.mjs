// Opens a SQLite store while a peer probes this process's new liveness file, which locks that file for a moment.

import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import process from 'node:process'
import { DatabaseSync } from 'node:sqlite'
import { createLocksmith } from 'halocksmith'

const url = process.argv[2]
const dir = url.slice('file:'.length)
let probe

for (const method of ['exec', 'prepare']) {
  const original = DatabaseSync.prototype[method]
  DatabaseSync.prototype[method] = function (sql) {
    const file = readdirSync(dir).find((name) => name.endsWith('.life'))
    if (probe === undefined && file !== undefined) {
      probe = new DatabaseSync(join(dir, file))
      probe.exec('BEGIN; SELECT 1 FROM sqlite_schema')
      queueMicrotask(() => probe.close())
    }
    return original.call(this, sql)
  }
}

const locksmith = createLocksmith({ url })
await locksmith.using('k', () => console.log(probe === undefined ? 'not probed' : 'held'))
await locksmith.close()
