/** Attributes of metrics and spans. They must have low cardinality, because every combination of values is a separate time series. */

import { type Attributes, diag } from '@opentelemetry/api'
import { isLockError, type LockEvents } from '../index.js'
import type { InstrumentLocksOptions } from './options.js'

/** The `error.type` of a lost lock. */
export const LOCK_LOST = 'LOCK_LOST'
export const ATTR_LOCK_NAME = 'halocksmith.lock.name'
const ATTR_ERROR_TYPE = 'error.type'

/** Returns the attributes for a lock name. */
export type AttributeResolver = (name: string) => Attributes

export function createAttributeResolver(nameOf: NonNullable<InstrumentLocksOptions['nameOf']>): AttributeResolver {
  return (name) => {
    try {
      const value: unknown = nameOf(name)
      return typeof value === 'string' ? { [ATTR_LOCK_NAME]: value } : {}
    } catch (error) {
      // This runs in an event listener, where an exception would terminate the process.
      diag.error('halocksmith: nameOf has thrown', error)
      return {}
    }
  }
}

/** Adds `error.type`, unless `type` is undefined. */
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
