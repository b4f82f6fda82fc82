/** Attributes of metrics and spans. Each must have few different values, because every combination makes its own time series. */

import { type Attributes, diag } from '@opentelemetry/api'
import { isLockError, type LockEvents } from '../index.js'
import type { InstrumentLocksOptions } from './options.js'

/** The error type of a lost lock. */
export const LOCK_LOST = 'LOCK_LOST'
export const ATTR_LOCK_NAME = 'halocksmith.lock.name'
/** OpenTelemetry's own attribute for the type of an error. */
const ERROR_TYPE = 'error.type'

/** The attributes of a lock with this name. */
export type AttributeResolver = (name: string) => Attributes

export function createAttributeResolver(nameOf: NonNullable<InstrumentLocksOptions['nameOf']>): AttributeResolver {
  return (name) => {
    try {
      const shown: unknown = nameOf(name)
      return typeof shown === 'string' ? { [ATTR_LOCK_NAME]: shown } : {}
    } catch (error) {
      // This runs in an event listener, where an error would end the process.
      diag.error('halocksmith: nameOf has thrown', error)
      return {}
    }
  }
}

/** @param type undefined: there was no error */
export function withErrorType(attributes: Attributes, type: string | undefined): Attributes {
  return type === undefined ? attributes : { ...attributes, [ERROR_TYPE]: type }
}

/** The type of the error with which a claim ended, if any. Its message would have too many values, because it contains the lock's name. */
export function getErrorType({ reason, error }: LockEvents['halocksmith:ungranted']): string | undefined {
  if (reason === 'timeout') return 'LOCK_TIMEOUT'
  if (reason === 'aborted') return 'aborted'
  if (reason !== 'failed') return undefined
  return isLockError(error) ? error.code : '_OTHER'
}
