/** The option `renewInThread`: checks that a thread can make its own connection, and collects the settings for it. */

import { LockOptionError } from '../errors.js'
import type { StoreConfig, StoreOptions } from '../store/factory.js'
import { isUrl } from '../store/misplaced-options.js'
import type { RedisSettings } from '../store/redis/options/redis-options.js'
import type { RedisTarget } from '../store/redis/options/targets.js'

/** Where locks are kept, as data that can be sent to a thread. */
export type WorkerStoreConfig = RedisSettings | Pick<StoreOptions, 'url' | 'postgres' | 'prefix'>

export interface RenewalWorkerSettings {
  /** Added to the error of a lock that was lost while the event loop was blocked, if the option would have helped. Otherwise empty. */
  readonly stallHint: string
  /** Undefined: no thread is wanted or needed. */
  readonly storeConfig: WorkerStoreConfig | undefined
}

const REMEDY = '; the option renewInThread: true keeps locks meanwhile'
/** Functions among the options that a thread can do without. */
const NOT_NEEDED = ['reconnectStrategy', 'onread']
/** Real options are not nested deeper than this. An object may contain itself. */
const DEEPEST = 8

/** @throws LockOptionError a thread can't make this connection */
export function resolveRenewInThread(wanted: unknown, options: StoreOptions, place: StoreConfig): RenewalWorkerSettings {
  if (wanted !== undefined && typeof wanted !== 'boolean') {
    throw new LockOptionError('renewInThread', wanted, 'must be true or false')
  }
  const made = (['client', 'store'] as const).find((option) => options[option] !== undefined)
  if (wanted && made !== undefined) {
    const reason = `can't be given together with ${made}: the thread makes a connection of its own, and needs url, nodes or sentinels`
    throw new LockOptionError('renewInThread', wanted, reason)
  }
  // A lock in a file lasts as long as its process, even if that is busy.
  if (made !== undefined || 'dir' in place) return { stallHint: '', storeConfig: undefined }
  return wanted ? { stallHint: '', storeConfig: sourceOf(options, place) } : { stallHint: REMEDY, storeConfig: undefined }
}

function sourceOf({ url, postgres, prefix }: StoreOptions, place: StoreConfig): WorkerStoreConfig {
  if (!('servers' in place) || place.servers === undefined) {
    return { url: textOf(url), prefix, postgres: postgres && { ...postgres, listenUrl: textOf(postgres.listenUrl) } }
  }
  const { nodes, primary, option } = place.servers
  // The main thread or another process promotes a replica, if that is needed.
  return { ...place, promoteAfterMs: undefined, servers: { option, nodes: nodes.map(sendable), primary: sendable(primary) } }
}

function textOf(url: unknown): string | undefined {
  return url === undefined ? undefined : `${isUrl(url) ? url.href : url}`
}

function sendable({ options, label: describe }: RedisTarget): RedisTarget {
  const { socket, ...others } = options
  if (others.credentialsProvider !== undefined) refuse('credentialsProvider')
  // Other options that are no data are for client libraries, and have no effect on our own connections.
  return { options: { ...dataOf(others), socket: dataOf(socket as object, refuse) }, label: describe }
}

function dataOf(options: object, refuse: (name: string) => void = () => {}): object {
  const entries = Object.entries(options).filter(([name, value]) => {
    if (isData(value, DEEPEST)) return true
    if (!NOT_NEEDED.includes(name)) refuse(name)
    return false
  })
  return Object.fromEntries(entries)
}

function refuse(name: string): never {
  const reason = `can't be given together with ${name}: functions and objects with methods can't be sent to a thread`
  throw new LockOptionError('renewInThread', true, reason)
}

function isData(value: unknown, deepest: number): boolean {
  if (typeof value !== 'object' || value === null) return typeof value !== 'function' && typeof value !== 'symbol'
  if (ArrayBuffer.isView(value)) return true
  const prototype = Object.getPrototypeOf(value)
  // Not by comparing with Object.prototype, because tests have objects of another realm.
  const isPlain = Array.isArray(value) || prototype === null || Object.getPrototypeOf(prototype) === null
  return isPlain && deepest > 0 && Object.values(value).every((member) => isData(member, deepest - 1))
}
