/**
 * Refuses a store, client adapter or harness that has a member under a name that only version 3 reads. If it were ignored, locks could go to
 * another server or database, or lose a protection, and a conformance suite would skip the cases that show it.
 */

import { LockOptionError } from '../errors.js'

/** The current names by their old ones, for each option. `problem`, now `lastError`, is left out: it affects only the text of messages. */
const RENAMED = {
  store: { knowsDeath: 'detectsProcessExit', listensLater: 'canAcquireBeforeSubscribe' },
  client: {
    hidesServers: 'isShardingProxy',
    follows: 'followsPrimary',
    lookAgain: 'refreshTopology',
    keepDatabase: 'pinDatabase',
    commandLast: 'sendOnExit',
  },
  harness: {
    knowsDeath: 'detectsProcessExit',
    seesWhoIsGone: 'detectsDeadWaiters',
    asksRegularly: 'polls',
    knowsOutcomes: 'cachesResults',
  },
}

/** @throws {LockOptionError} if the object has a member under its old name. The message has the current names */
export function rejectRenamedMembers(option: keyof typeof RENAMED, object: object): void {
  const members = Object.entries(RENAMED[option]).filter(([oldName]) => hasMember(object, oldName))
  const isAliased = ([oldName, name]: [string, string]) => isAlias(object, oldName, name)
  // A store of another copy works, but the errors of its adapter are not instances of this copy's ClientError.
  if (option === 'client' && members.some(isAliased)) {
    throw new LockOptionError(option, object, 'is an adapter from halocksmith 3: pass the Redis client that it was created from')
  }

  const renames = members.filter((member) => !isAliased(member)).map(([oldName, name]) => `${oldName} to ${name}`)
  if (renames.length > 0) throw new LockOptionError(option, object, `has a member that is no longer read: rename ${renames.join(', ')}`)
}

/** A getter may have a value only once its object has connected, and a Proxy may supply a member that its target lacks. */
function hasMember(object: object, name: string): boolean {
  return name in object || Reflect.get(object, name) !== undefined
}

/** The built-in stores and adapters of an installed copy of 3.5.3 have each old name as a getter that returns the current member. */
function isAlias(object: object, oldName: string, name: string): boolean {
  const marker = Symbol(name)
  try {
    return Reflect.get(object, oldName, { [name]: marker }) === marker
  } catch {
    // The getter needs other members.
    return false
  }
}
