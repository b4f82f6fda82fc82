/** Validates the options of the MongoDB store. The driver parses the URL. */

import { unescape as percentDecode } from 'node:querystring'
import { URLSearchParams } from 'node:url'
import { checkObject, rejectUnknownOptions } from '../../checks.js'
import { LockOptionError, REDACTED } from '../../errors.js'
import { toUrlText } from '../misplaced-options.js'
import type { CommonStoreOptions } from '../provider.js'
import { checkSeparators, createConflictError, findTlsRequest } from '../url-parameters.js'
import { type CommandRunner, getClient, toDbGetter } from './client.js'
import { ClientRunner } from './client-runner.js'
import { ThreadRunner } from './thread-runner.js'

/** Options for the MongoDB store, passed to `createLocksmith()` as `mongodb`. */
export interface MongodbOptions {
  /** The name of the lock collection. @default 'halocksmith' */
  collection?: string | undefined
}

export interface MongodbSettings {
  readonly createRunner: () => CommandRunner
  /** The hosts of the URL. Empty for the application's client. */
  readonly address: string
  /** Undefined until a Mongoose connection has opened. */
  readonly database?: string | undefined
  readonly collection: string
  readonly prefix: string
}

/** Stricter than the driver, which would take a part of an unescaped password for a host, and name it in its errors. */
const URL_PATTERN =
  /^mongodb(?:\+srv)?:\/\/(?:[^@/?#]*@)?((?:(?:[\w.%-]+|\[[\da-f:.]+\])(?::\d+)?(?:,|(?=[/?]|$)))+)(?:\/[^@?]*)?(?:\?(?:[^@=]*=.*)?)?$/i
const INVALID_URL = 'must have the form mongodb://user:password@host:27017/database. Percent-encode the password with encodeURIComponent()'

/** @throws LockOptionError if an option is unknown or invalid */
export function resolveMongodbOptions({ url, client }: CommonStoreOptions, options: MongodbOptions = {}, prefix: string): MongodbSettings {
  checkObject('mongodb', options)
  rejectUnknownOptions(options, new Set(['collection']), 'mongodb')
  const { collection = 'halocksmith' } = options
  if (typeof collection !== 'string' || !/^(?!system\.|\.)[^$\0]{1,120}$/.test(collection)) {
    throw new LockOptionError('mongodb.collection', collection, 'must be a collection name of at most 120 characters, without $')
  }
  const getDb = url === undefined ? toDbGetter(client) : undefined
  if (getDb !== undefined) {
    const db = getDb()
    // Rejects a wrong client before the first lock.
    if (db) getClient(db)
    return {
      createRunner: () => new ClientRunner(getDb),
      address: '',
      get database() {
        return getDb()?.databaseName
      },
      collection,
      prefix,
    }
  }
  const text = (toUrlText(url) as string).replace(/^[^:]+/, (scheme) => scheme.toLowerCase())
  const [, address] = URL_PATTERN.exec(text) ?? []
  if (address === undefined) throw new LockOptionError('url', REDACTED, INVALID_URL)
  checkTls(text)
  return { createRunner: () => new ThreadRunner(text), address, database: parseDatabase(text), collection, prefix }
}

/** The driver ignores a certificate file unless TLS is enabled. */
function checkTls(url: string): void {
  const [, query = ''] = /^[^?#]*\?([^#]*)/.exec(url) ?? []
  const [, setting] = /(?:^|&)(?:tls|ssl)=(\w+)/i.exec(query) ?? []
  const hasTls = setting === undefined ? url.startsWith('mongodb+srv:') : setting === 'true'
  checkSeparators('url', url, hasTls)

  const name = findTlsRequest(new URLSearchParams(query))
  if (name === undefined || setting !== undefined || hasTls) return
  const remedy = 'Add tls=true to the URL, or tls=false to keep sending plain text'
  throw new LockOptionError('url', REDACTED, `has the parameter ${name}, with which the driver does not use TLS. ${remedy}`)
}

/** The driver rejects unknown parameters itself, but ignores `dbName` if the path names a database. */
function parseDatabase(url: string): string {
  const [, path = '', dbName = ''] = /^[^/]*\/\/[^/?]*\/?([^?#]*)(?:\?(?:.*&)?dbName=([^&#]+))?/i.exec(url) ?? []
  if (path && dbName && percentDecode(path) !== percentDecode(dbName)) throw createConflictError('url', 'database')
  return percentDecode(path || dbName || 'test')
}
