/** The interface and attributes of the metric and span recorders. Keep cardinality low: every combination of values is a time series. */

import { type Attributes, diag } from '@opentelemetry/api'
import { isLockError, type LockEventName, type LockEvents } from '../api.js'
import { type LimiterLockKind, parseLimiterLockName } from '../limiter-contract.js'
import type { InstrumentLocksOptions } from './options.js'

export type EventHandlers = { readonly [K in LockEventName]?: (message: LockEvents[K]) => void }
export type Grant = LockEvents['halocksmith:granted']
/** The lock that a request is for, or the rate limiter that a call is for. */
export type Subject = Pick<Grant, 'name' | 'rateLimiter'>

/** Turns lock events into a group of metrics, or into spans. */
export interface TelemetryRecorder {
  readonly handlers: EventHandlers
  /** Called when a grant begins to protect work. */
  onHold?(grant: Grant): void
  /** Ends open measurements and spans. Called when no more events will arrive. */
  stop(): void
}

/** The `error.type` of a lost lock. */
export const LOCK_LOST = 'LOCK_LOST'
export const ATTR_LOCK_NAME = 'halocksmith.lock.name'
/** Sets the locks of a rate limiter apart from other locks, whatever `nameOf` returns. */
export const ATTR_LIMITER_LOCK = 'halocksmith.rate_limit.lock'
const ATTR_OUTCOME = 'halocksmith.wait.outcome'
const ATTR_ERROR_TYPE = 'error.type'

export type AttributeResolver = (subject: Subject) => Attributes

export function createAttributeResolver(nameOf: NonNullable<InstrumentLocksOptions['nameOf']>): AttributeResolver {
  const getNameAttributes = (name: string): Attributes => {
    try {
      const value: unknown = nameOf(name)
      return typeof value === 'string' ? { [ATTR_LOCK_NAME]: value } : {}
    } catch (error) {
      // This runs in an event listener, where an exception would terminate the process.
      diag.error('halocksmith: the nameOf function threw an error', error)
      return {}
    }
  }
  return (subject) => {
    const [attributes, kind] = [getNameAttributes(subject.name), getLimiterLockKind(subject)]
    return kind === undefined ? attributes : { ...attributes, [ATTR_LIMITER_LOCK]: kind }
  }
}

/** Returns which of its locks a rate limiter has requested, or undefined if the request is not a limiter's. */
export function getLimiterLockKind({ name, rateLimiter }: Subject): LimiterLockKind | undefined {
  return rateLimiter === undefined ? undefined : parseLimiterLockName(name)?.kind
}

export function withOutcome(attributes: Attributes, outcome: string, errorType: string | undefined): Attributes {
  return withErrorType({ ...attributes, [ATTR_OUTCOME]: outcome }, errorType)
}

export function withErrorType(attributes: Attributes, type: string | undefined): Attributes {
  return type === undefined ? attributes : { ...attributes, [ATTR_ERROR_TYPE]: type }
}

/** Returns the `error.type` of a failed wait. The message is not used: it contains the lock name, so its cardinality is unbounded. */
export function getErrorType(outcome: string, error: unknown): string | undefined {
  if (outcome === 'timeout') return 'LOCK_TIMEOUT'
  if (outcome === 'aborted') return 'aborted'
  if (outcome !== 'failed') return undefined
  return isLockError(error) ? error.code : '_OTHER'
}
