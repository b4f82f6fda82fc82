/** Converts the settings to a form that can be cloned to the thread of `renewInThread`. */

import { LockOptionError } from '../../../errors.js'
import type { RedisServers, RedisSettings } from './redis-options.js'
import type { RedisTarget } from './targets.js'

/** Function-valued options that the worker can do without. */
const DISPENSABLE_OPTIONS = ['reconnectStrategy', 'onread']
/** Deeper than any real options. The limit guards against circular references. */
const MAX_DEPTH = 8

/** Replica promotion is left to the main thread or another process. @throws LockOptionError if a worker cannot open this connection */
export function toWorkerSettings(settings: RedisSettings): RedisSettings {
  const { nodes, primary, option } = settings.servers as RedisServers
  const servers = { option, nodes: nodes.map(toCloneableTarget), primary: toCloneableTarget(primary) }
  return { ...settings, promoteAfterMs: undefined, servers }
}

function toCloneableTarget({ options, label }: RedisTarget): RedisTarget {
  const { socket, ...rest } = options
  if (rest.credentialsProvider !== undefined) throwUncloneable('credentialsProvider')
  // Other options that cannot be cloned are meant for client libraries and do not affect built-in connections.
  return { options: { ...pickCloneable(rest), socket: pickCloneable(socket as object, throwUncloneable) }, label }
}

function pickCloneable(options: object, onUncloneable: (name: string) => void = () => {}): object {
  const entries = Object.entries(options).filter(([name, value]) => {
    if (isCloneable(value, MAX_DEPTH)) return true
    if (!DISPENSABLE_OPTIONS.includes(name)) onUncloneable(name)
    return false
  })
  return Object.fromEntries(entries)
}

function throwUncloneable(name: string): never {
  const reason = `cannot be combined with ${name}: functions and class instances cannot be passed to a worker thread`
  throw new LockOptionError('renewInThread', true, reason)
}

function isCloneable(value: unknown, depthLeft: number): boolean {
  if (typeof value !== 'object' || value === null) return typeof value !== 'function' && typeof value !== 'symbol'
  if (ArrayBuffer.isView(value)) return true
  const prototype = Object.getPrototypeOf(value)
  // No comparison with Object.prototype, because objects in tests may come from another realm.
  const isPlain = Array.isArray(value) || prototype === null || Object.getPrototypeOf(prototype) === null
  return isPlain && depthLeft > 0 && Object.values(value).every((member) => isCloneable(member, depthLeft - 1))
}
