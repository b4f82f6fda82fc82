/** Publishes lock events on `node:diagnostics_channel` channels. A channel without subscribers has no overhead. */

import { type Channel, channel, subscribe, unsubscribe } from 'node:diagnostics_channel'
import { LockOptionError } from './errors.js'
import { toPublicId } from './util/claim-id.js'

interface ClaimEventFields {
  /** The lock's name. */
  name: string
  /** The ID of the lock request. */
  id: string
}

interface RequestEventFields extends ClaimEventFields {
  /** The name of the rate limiter that made the request, if any. */
  rateLimiter?: string
}

interface LockEventFields extends ClaimEventFields {
  /** The lock's fencing token. */
  fencingToken: number
}

/**
 * Maps each channel name to its message type. Subscribers share the message object and must not modify it. A message's `id` identifies the
 * lock request: the `clientId` from `query()`, a dot, and a number. A request for multiple names publishes one message per name.
 */
export interface LockEvents {
  /** A lock request was not granted immediately and is waiting. */
  'halocksmith:waiting': RequestEventFields
  /** A lock was acquired. */
  'halocksmith:granted': RequestEventFields &
    LockEventFields & {
      /** How long the request waited, in milliseconds. */
      waitedMs: number
      /** The `owner` of the request, if set. Such a lock outlives this process, and may end with no further event here. */
      owner?: string
    }
  /** A lock request ended without acquiring the lock. */
  'halocksmith:ungranted': RequestEventFields & {
    /**
     * `timeout`: `waitMs` elapsed. `busy`: a single attempt found the lock held. `result`: `once()` received another call's result.
     * `aborted`: the signal aborted. `failed`: any other error, such as an unreachable store.
     */
    reason: 'timeout' | 'busy' | 'result' | 'aborted' | 'failed'
    /** How long the request waited, in milliseconds. */
    waitedMs: number
    /** The abort reason for `aborted`, the error for `failed`, and `undefined` otherwise. */
    error: unknown
  }
  /** A lock was released, or was found to be lost on release. */
  'halocksmith:released': LockEventFields & {
    /** `false` if the lock had been lost, or may have been. */
    released: boolean
  }
  /** A renewal failed, or this machine may have been suspended. The lock will be lost unless a later renewal succeeds. */
  'halocksmith:unknown': LockEventFields & {
    /** The renewal error, or a description of the clock gap. */
    error: Error
  }
  /** A renewal succeeded after `halocksmith:unknown`. */
  'halocksmith:held': LockEventFields
  /** A held lock was lost. */
  'halocksmith:lost': LockEventFields & {
    /** The {@link LockLostError} with which the lock's signal aborted. */
    error: Error
  }
  /** A lease was renewed automatically. Calls to `extend()` publish no message. */
  'halocksmith:renewed': LockEventFields & {
    /** The store's response time, in milliseconds. */
    tookMs: number
  }
  /**
   * This process stopped renewing a lock that was neither released nor lost: its release failed, it was transferred with `serialize()`,
   * or it has an owner and its handle was garbage-collected. The lock expires with its lease unless a new owner renews it.
   */
  'halocksmith:dropped': LockEventFields
  /** A call of a rate limiter has stopped waiting: its callback is about to start, or will not run. */
  'halocksmith:rate-limit': {
    /** The limiter's name. */
    name: string
    /** `refused`: `tryUsing()` or a single attempt found no room. The other values are those of `halocksmith:ungranted`. */
    outcome: 'started' | 'refused' | 'timeout' | 'aborted' | 'failed'
    /** How long the call waited for all limits together, in milliseconds. */
    waitedMs: number
    /** The abort reason for `aborted`, the error for `timeout` and `failed`, and `undefined` otherwise. */
    error: unknown
    /** For a call that starts in a limiter with `concurrency`: the ID of the lock request for its slot. */
    id?: string
  }
  /** A warning for operators. */
  'halocksmith:warning': {
    /** The lock's name, or an empty string if the warning does not concern a single lock. */
    name: string
    /** Identifies the kind of warning. Codes are stable across releases. */
    code: string
    /** The warning message. */
    message: string
  }
}

/** The name of an event channel. */
export type LockEventName = keyof LockEvents

const EVENTS = [
  'waiting',
  'granted',
  'ungranted',
  'released',
  'unknown',
  'held',
  'lost',
  'renewed',
  'dropped',
  'rate-limit',
  'warning',
] as const
const channels = Object.fromEntries(EVENTS.map((event) => [`halocksmith:${event}`, channel(`halocksmith:${event}`)])) as {
  [K in LockEventName]: Channel
}

/** Lets a hot path skip building a message that has no subscribers. */
export function hasSubscribers(event: LockEventName): boolean {
  return channels[event].hasSubscribers
}

/** Publishes a message. The claim ID is secret and subscribers may log it, so it is replaced with the public ID. */
export function publish<K extends LockEventName>(event: K, message: LockEvents[K]): void {
  if (!channels[event].hasSubscribers) return
  channels[event].publish('id' in message && message.id !== undefined ? { ...message, id: toPublicId(message.id) } : message)
}

/**
 * Subscribes to a lock event and returns a function that unsubscribes. Like any `node:diagnostics_channel` subscriber, `listener` is called
 * synchronously, and an error that it throws becomes an uncaught exception.
 *
 * @throws LockOptionError if the channel does not exist or `listener` is not a function
 * @example
 * const unsubscribe = onLockEvent('halocksmith:lost', ({ name, error }) => console.error(name, error))
 */
export function onLockEvent<K extends LockEventName>(event: K, listener: (message: LockEvents[K]) => void): () => void {
  if (!Object.hasOwn(channels, event)) throw new LockOptionError('event', event, `must be one of ${Object.keys(channels).join(', ')}`)
  if (typeof listener !== 'function') throw new LockOptionError('listener', listener, 'must be a function')
  // One wrapper per call, so that two subscriptions of the same listener are independent.
  const subscriber = (message: unknown) => listener(message as LockEvents[K])
  subscribe(event, subscriber)
  return () => void unsubscribe(event, subscriber)
}
