// @ts-check
/** Opens a database from another process. `{ type: 'run', sql }` executes statements, and `{ type: 'read', sql }` replies with the rows. */
import { isBuiltin } from 'node:module'
import { args, onMessage, send, serializeError } from '../processes/workers/channel.mjs'

process.removeAllListeners('warning')
const name = isBuiltin('node:sqlite') ? 'node:sqlite' : '@photostructure/sqlite'
const { DatabaseSync } = await import(name)
const db = new DatabaseSync(args.file)
db.exec('PRAGMA busy_timeout = 10000')

onMessage(({ type, sql }) => {
  try {
    if (type === 'run') send({ type: 'ran', changes: db.exec(sql) === undefined })
    if (type === 'read') send({ type: 'rows', rows: db.prepare(sql).all() })
  } catch (error) {
    send({ type: 'failed', error: serializeError(error) })
  }
})
