import { createRequire } from 'node:module'
import type { RawClient } from './libraries.js'

/** Selects another database on a client, as the client's owner would. */
export type SelectDatabase = (raw: RawClient, database: number) => Promise<unknown>

const require = createRequire(import.meta.url)

/** Calls a function that takes a Node.js-style callback, and returns a promise. */
const fromCallback = (call: (done: (error: unknown, reply: unknown) => void) => unknown): Promise<unknown> =>
  new Promise((resolve, reject) => call((error, reply) => (error ? reject(error) : resolve(reply))))

/** Returns the promise API, which node-redis 4 in `legacyMode` exposes as `v4`. */
export const getPromiseApi = (raw: RawClient): RawClient => (raw.options?.legacyMode ? raw.v4 : raw)

const CALLBACKS: Record<string, SelectDatabase> = {
  'its method': (raw, database) => fromCallback((done) => raw.select(database, done)),
  'a plain command': (raw, database) => fromCallback((done) => raw.send_command('select', [String(database)], done)),
  'a transaction': (raw, database) => fromCallback((done) => raw.multi().select(database).exec(done)),
}

const PROMISES: Record<string, SelectDatabase> = {
  // A node-redis sentinel client has no select() method.
  'its method': (raw, database) =>
    raw.getSentinelNode ? raw.sendCommand(false, ['SELECT', String(database)]) : getPromiseApi(raw).select(database),
  'a plain command': (raw, database) => {
    const args = ['SELECT', String(database)]
    if (raw.customCommand) return raw.customCommand(args)
    return raw.call ? raw.call(...args) : getPromiseApi(raw).sendCommand(args)
  },
  'a transaction': (raw, database) => {
    if (raw.options?.legacyMode)
      return fromCallback((done) =>
        raw
          .multi()
          .addCommand(['SELECT', String(database)])
          .exec(done),
      )
    if (!raw.customCommand) return raw.multi().select(database).exec()
    const { Batch } = require('@valkey/valkey-glide')
    return raw.exec(new Batch(true).select(database), true)
  },
}

/** Returns the ways in which a client of this library can select a database. */
export function getSelectMethods(library: string): Record<string, SelectDatabase> {
  return /^(?:redis (?:0\.7|2|3)|haredis)/.test(library) ? CALLBACKS : PROMISES
}
