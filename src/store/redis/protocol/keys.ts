/**
 * The names of all Redis keys and channels. No other code builds them, except the Lua scripts where noted.
 *
 * ```text
 * <prefix>{<name>}                 hash             holders, summary and last token: see lua/includes/state.lua
 * <prefix>{<name>}:queue           sorted set       waiters by priority and ticket (*)
 * <prefix>{<name>}:waiters         hash             the claim of each waiter (*)
 * <prefix>{<name>}:outcome         hash             the cached result of `once` (*)
 * <prefix>{<number>}:grace         hash             the grace record: see lua/ops/check-grace.lua. The number is 0, except on a Cluster (*)
 * <prefix>voter                    hash             on a quorum node: the voter record
 * <prefix>inbox:<digest>           channel          notifications for one locksmith
 * <prefix>{<name>}:inbox:<digest>  sharded channel  on a Cluster: notifications for one locksmith about this lock (*)
 * <prefix>grace:<database>         channel          asks all processes to verify their locks after a flush (*)
 * <prefix>promoter                 channel          elects the process that promotes a replica
 * <prefix><name>                   string           the halocksmith 2 lock. Built only by the scripts: see lua/includes/v2-key.lua
 *
 * (*) also derived from the state key by the scripts
 * ```
 *
 * The digest is the SHA-1 of the locksmith's session id, because the id is a secret and any client can list channels.
 *
 * The lock name is the hash tag, so all keys of a lock are in one Cluster slot. A name may be empty or contain braces. It is encoded so
 * that the tag is never empty and never ends early, and so that no two names share a key.
 */

import { sha1 } from './messages.js'

export function encodeName(name: string): string {
  if (name === '') return '%'
  return /[%{}]/.test(name) ? name.replaceAll('%', '%25').replaceAll('{', '%7B').replaceAll('}', '%7D') : name
}

function decodeName(tag: string): string {
  return tag === '%' ? '' : tag.replaceAll('%7D', '}').replaceAll('%7B', '{').replaceAll('%25', '%')
}

/** Returns the keys of one lock with their Redis types, except {@link resultKey}. */
export function getKeyTypes(stateKey: string): [key: string, type: string][] {
  return [
    [stateKey, 'hash'],
    [`${stateKey}:queue`, 'zset'],
    [`${stateKey}:waiters`, 'hash'],
  ]
}

export function resultKey(stateKey: string): string {
  return `${stateKey}:outcome`
}

export function voterKey(prefix: string): string {
  return `${prefix}voter`
}

export function promoterChannel(prefix: string): string {
  return `${prefix}promoter`
}

export class Keyspace {
  readonly inboxPrefix: string
  private readonly stateKeyPrefix: string

  constructor(readonly prefix: string) {
    this.inboxPrefix = `${prefix}inbox:`
    this.stateKeyPrefix = `${prefix}{`
  }

  stateKey(name: string): string {
    return `${this.stateKeyPrefix}${encodeName(name)}}`
  }

  graceKey(tag: number): string {
    return `${this.stateKeyPrefix}${tag}}:grace`
  }

  graceChannel(database: string): string {
    return `${this.prefix}grace:${database}`
  }

  inboxChannel(session: string): string {
    return this.inboxPrefix + sha1(session)
  }

  /** On a Cluster: the channel on which the node that owns a lock notifies a session about that lock. */
  shardedInboxChannel(name: string, session: string): string {
    return `${this.stateKey(name)}:inbox:${sha1(session)}`
  }

  /** Returns the lock name of a state key, or undefined for any other key. */
  parseStateKey(key: string): string | undefined {
    if (!key.startsWith(this.stateKeyPrefix) || !key.endsWith('}')) return undefined
    const tag = key.slice(this.stateKeyPrefix.length, -1)
    // A brace in the tag means that the key belongs to a longer prefix, such as `<prefix>{a}`.
    return /[{}]/.test(tag) ? undefined : decodeName(tag)
  }

  /** Returns the SCAN pattern that matches the state keys of all names that start with `namePrefix`. */
  scanPattern(namePrefix: string): string {
    const tag = namePrefix === '' ? '' : encodeName(namePrefix)
    return `${(this.stateKeyPrefix + tag).replace(/[\\*?[\]]/g, '\\$&')}*}`
  }
}
