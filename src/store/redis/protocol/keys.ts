/**
 * Makes the names of all keys and channels of locks. Only the scripts make some of them too.
 *
 * ```text
 * <prefix>{<name>}                 hash             holders, summary and last token: see lua/includes/state.lua
 * <prefix>{<name>}:queue           sorted set       waiters by priority and ticket (*)
 * <prefix>{<name>}:waiters         hash             what each waiter claims (*)
 * <prefix>{<name>}:outcome         hash             the outcome of the last function in `once` (*)
 * <prefix>voter                    hash             on a quorum: whether this server may vote
 * <prefix>inbox:<digest>           channel          for messages to one locksmith
 * <prefix>{<name>}:inbox:<digest>  sharded channel  on a Cluster: the same, for this name (*)
 * <prefix>promoter                 channel          for the votes of processes that promote a replica
 * <prefix><name>                   string           with protocol 'setnx': the lock of halocksmith 2. Only the scripts make this name
 *
 * (*) the scripts make it too, from the first key
 * ```
 *
 * The digest is made from the locksmith's session. The session itself is a secret, and everybody may list channels.
 *
 * The name is the hash tag, so that all keys of a name are in one slot of a Cluster. A name may be empty or contain braces. It is encoded so that the
 * tag is never empty and never ends early, and so that no two names share a key.
 */

import { sha1 } from './messages.js'

/** The name as it is written between the braces. */
export function encodeName(name: string): string {
  if (name === '') return '%'
  return /[%{}]/.test(name) ? name.replaceAll('%', '%25').replaceAll('{', '%7B').replaceAll('}', '%7D') : name
}

function decodeName(tag: string): string {
  return tag === '%' ? '' : tag.replaceAll('%7D', '}').replaceAll('%7B', '{').replaceAll('%25', '%')
}

/** The keys of one name, and their types. Without that of {@link resultKey}. */
export function getKeyTypes(stateKey: string): [key: string, type: string][] {
  return [
    [stateKey, 'hash'],
    [`${stateKey}:queue`, 'zset'],
    [`${stateKey}:waiters`, 'hash'],
  ]
}

/** The key for the outcome of `once`. */
export function resultKey(stateKey: string): string {
  return `${stateKey}:outcome`
}

/** The key in which a server of a quorum notes whether it may vote. */
export function voterKey(prefix: string): string {
  return `${prefix}voter`
}

/** The channel on which processes vote for the one that promotes a replica. */
export function promoterChannel(prefix: string): string {
  return `${prefix}promoter`
}

export class Keyspace {
  readonly inboxPrefix: string
  private readonly open: string

  constructor(readonly prefix: string) {
    this.inboxPrefix = `${prefix}inbox:`
    this.open = `${prefix}{`
  }

  stateKey(name: string): string {
    return `${this.open}${encodeName(name)}}`
  }

  inboxChannel(session: string): string {
    return this.inboxPrefix + sha1(session)
  }

  /** On a Cluster: the channel for messages to a session about one name, from the node that has the name. */
  shardedInboxChannel(name: string, session: string): string {
    return `${this.stateKey(name)}:inbox:${sha1(session)}`
  }

  /** The name that a state key belongs to. Undefined: it is another key. */
  parseStateKey(key: string): string | undefined {
    if (!key.startsWith(this.open) || !key.endsWith('}')) return undefined
    const tag = key.slice(this.open.length, -1)
    // With a brace in the tag, the key belongs to a longer prefix, such as `<prefix>{a}`.
    return /[{}]/.test(tag) ? undefined : decodeName(tag)
  }

  /** A pattern for SCAN that finds the state keys of all names that begin with `namePrefix`. */
  scanPattern(namePrefix: string): string {
    const tag = namePrefix === '' ? '' : encodeName(namePrefix)
    return `${(this.open + tag).replace(/[\\*?[\]]/g, '\\$&')}*}`
  }
}
