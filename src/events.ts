/** Events, on channels of node:diagnostics_channel. They cost nothing while nobody subscribes. */

import { type Channel, channel, subscribe, unsubscribe } from 'node:diagnostics_channel'
import { LockOptionError } from './errors.js'
import { lazy } from './util/lazy.js'

const claimIds = lazy((): typeof import('./util/claim-id.js') => require('./util/claim-id.js'))

interface ClaimEventFields {
  /** The lock's name. */
  name: string
  /** The claim that waits for the lock, has it or had it. */
  id: string
}

interface LockEventFields extends ClaimEventFields {
  /** The lock's fencing token. */
  fencingToken: number
}

/**
 * The channels, each with its message. All subscribers get the same object, which they must not change. Its `id` identifies the claim: the
 * `clientId` of `query`, a dot, and a number. If several names are acquired as one lock, there is a message for each.
 */
export interface LockEvents {
  /** A claim did not get its lock at once, and waits. */
  'halocksmith:waiting': ClaimEventFields
  /** A claim got its lock. */
  'halocksmith:granted': LockEventFields & {
    /** How long the claim waited, in ms. */
    waitedMs: number
  }
  /** A claim ended without its lock. */
  'halocksmith:ungranted': ClaimEventFields & {
    /**
     * `timeout`: the lock was busy for all of `waitMs`. `busy`: it was busy at a single attempt. `result`: `once` got the result of another call.
     * `aborted`: the signal aborted. `failed`: anything else, such as a server that can't be reached.
     */
    reason: 'timeout' | 'busy' | 'result' | 'aborted' | 'failed'
    /** How long the claim waited, in ms. */
    waitedMs: number
    /** For `aborted`, the signal's reason; for `failed`, the error; else undefined. */
    error: unknown
  }
  /** A lock was released, or its release found that it had been lost. */
  'halocksmith:released': LockEventFields & {
    /** False: the lock was lost before, or may have been. */
    released: boolean
  }
  /** A renewal failed, or this machine may have been paused. The lock will be lost unless a later renewal succeeds. */
  'halocksmith:unknown': LockEventFields & {
    /** Why the renewal failed, or what the clocks show. */
    error: Error
  }
  /** A renewal succeeded again after `halocksmith:unknown`. */
  'halocksmith:held': LockEventFields
  /** A lock was lost while it was held. */
  'halocksmith:lost': LockEventFields & {
    /** The {@link LockLostError} that is the reason of the lock's signal. */
    error: Error
  }
  /** A lock was renewed automatically. There is no message when the program extends it. */
  'halocksmith:renewed': LockEventFields & {
    /** How long the server took to answer, in ms. */
    tookMs: number
  }
  /**
   * This process no longer renews a lock that was neither released nor lost: its release failed, the program forgot it, or it was passed on
   * by `serialize()`. It ends with its lease, unless a new owner renews it.
   */
  'halocksmith:dropped': LockEventFields
  /** Something that an operator should know. */
  'halocksmith:warning': {
    /** The lock's name; empty if the warning is about no single lock. */
    name: string
    /** Says which warning it is. The codes never change. */
    code: string
    /** The text of the warning. */
    message: string
  }
}

/** The name of one of the channels. */
export type LockEventName = keyof LockEvents

const EVENTS = ['waiting', 'granted', 'ungranted', 'released', 'unknown', 'held', 'lost', 'renewed', 'dropped', 'warning'] as const
const channels = Object.fromEntries(EVENTS.map((event) => [`halocksmith:${event}`, channel(`halocksmith:${event}`)])) as {
  [K in LockEventName]: Channel
}

/** Whether anybody subscribes. If not, a hot path need not make the message. */
export function hasSubscribers(event: LockEventName): boolean {
  return channels[event].hasSubscribers
}

/**
 * Publishes a message.
 *
 * @param message with the claim's real id. That is secret, so subscribers, who may log it, get the id that may be shown
 */
export function publish<K extends LockEventName>(event: K, message: LockEvents[K]): void {
  if (!channels[event].hasSubscribers) return
  channels[event].publish('id' in message ? { ...message, id: claimIds().toPublicId(message.id) } : message)
}

/**
 * Calls `listener` with each message of a channel. The function that is returned ends that. Like all subscribers of
 * `node:diagnostics_channel`, it is called synchronously, and what it throws is an uncaught exception.
 *
 * @throws LockOptionError there is no such channel, or `listener` is no function
 */
export function onLockEvent<K extends LockEventName>(event: K, listener: (message: LockEvents[K]) => void): () => void {
  if (!Object.hasOwn(channels, event)) throw new LockOptionError('event', event, `must be one of ${Object.keys(channels).join(', ')}`)
  if (typeof listener !== 'function') throw new LockOptionError('listener', listener, 'must be a function')
  // A new function each time, so that a listener can be added twice and each call ends only itself.
  const own = (message: unknown) => listener(message as LockEvents[K])
  subscribe(event, own)
  return () => void unsubscribe(event, own)
}
