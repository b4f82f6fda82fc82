/** The interface and attributes of the metric and span recorders. Keep cardinality low: every combination of values is a time series. */

import { type Attributes, diag } from '@opentelemetry/api'
import { isLockError, type LockEventName, type LockEvents } from '../index.js'
import type { InstrumentLocksOptions } from './options.js'

/** Turns lock events into a group of metrics, or into spans. */
export interface TelemetryRecorder {
  readonly handlers: { readonly [K in LockEventName]?: (message: LockEvents[K]) => void }
  /** Ends open measurements and spans. Called when no more events will arrive. */
  stop(): void
}

/** The `error.type` of a lost lock. */
export const LOCK_LOST = 'LOCK_LOST'
export const ATTR_LOCK_NAME = 'halocksmith.lock.name'
const ATTR_ERROR_TYPE = 'error.type'

export type AttributeResolver = (name: string) => Attributes

export function createAttributeResolver(nameOf: NonNullable<InstrumentLocksOptions['nameOf']>): AttributeResolver {
  return (name) => {
    try {
      const value: unknown = nameOf(name)
      return typeof value === 'string' ? { [ATTR_LOCK_NAME]: value } : {}
    } catch (error) {
      // This runs in an event listener, where an exception would terminate the process.
      diag.error('halocksmith: the nameOf function threw an error', error)
      return {}
    }
  }
}

export function withErrorType(attributes: Attributes, type: string | undefined): Attributes {
  return type === undefined ? attributes : { ...attributes, [ATTR_ERROR_TYPE]: type }
}

/** Returns the `error.type` of a failed claim. The message is not used: it contains the lock name, so its cardinality is unbounded. */
export function getErrorType({ reason, error }: LockEvents['halocksmith:ungranted']): string | undefined {
  if (reason === 'timeout') return 'LOCK_TIMEOUT'
  if (reason === 'aborted') return 'aborted'
  if (reason !== 'failed') return undefined
  return isLockError(error) ? error.code : '_OTHER'
}
