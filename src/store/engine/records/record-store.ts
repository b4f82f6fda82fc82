/** Builds a complete store on a database that offers conditional writes of single records. */

import { checkDuration, checkObject, checkWellFormed, readOption, rejectUnknownOptions } from '../../../checks.js'
import { LockOptionError } from '../../../errors.js'
import { lazy } from '../../../util/lazy.js'
import type { LockStore } from '../../store.js'
import type { RecordBackend } from './backend.js'

const engine = lazy((): typeof import('./record-engine.js') => require('./record-engine.js'))

/** Options of `createRecordStore()`. All processes must use the same. Tests can shorten the durations. */
export interface RecordStoreOptions {
  /** The prefix of all keys. @default '' */
  prefix?: string | undefined
  /** How many milliseconds a waiter has to take a lock that was passed to it. @default 5_000 */
  claimWindowMs?: number | undefined
  /** How often waiters repeat their requests and holders check their locks, in milliseconds. @default 2_000 */
  checkEveryMs?: number | undefined
  /** After how many milliseconds without a request a waiter is removed. @default 30_000 */
  waiterLifeMs?: number | undefined
}

const METHODS = ['read', 'write', 'reserve', 'scan', 'close'] as const
const DURATIONS = ['claimWindowMs', 'checkEveryMs', 'waiterLifeMs'] as const

/**
 * Creates a store for the `store` option of `createLocksmith()`, with all lock types, fair queues and fencing tokens. Closing it closes the
 * backend. See docs/custom-stores.md.
 *
 * @throws LockOptionError if the backend lacks a method, or an option is invalid
 */
export function createRecordStore(backend: RecordBackend, options: RecordStoreOptions = {}): LockStore {
  const missing = readOption('backend', backend, () => METHODS.find((method) => typeof backend?.[method] !== 'function'))
  if (missing !== undefined) throw new LockOptionError('backend', backend, `must be a RecordBackend: it has no ${missing}() method`)
  checkObject('options', options)
  rejectUnknownOptions(options, new Set(['prefix', ...DURATIONS]), 'createRecordStore()')
  const { prefix = '' } = options
  if (typeof prefix !== 'string') throw new LockOptionError('prefix', prefix, 'must be a string')
  checkWellFormed('prefix', prefix)
  const given = DURATIONS.filter((name) => options[name] !== undefined)
  const timings = Object.fromEntries(given.map((name) => [name, checkDuration(name, options[name], 1, Math.ceil)]))
  return engine().openRecordStore(backend, prefix, timings)
}
