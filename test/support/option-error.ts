import { expect } from 'vitest'
import { LockOptionError } from '../../src/errors.js'

/** Asserts that `call` throws a `LockOptionError`, and returns the error. */
export function expectOptionError(call: () => unknown): LockOptionError {
  try {
    call()
  } catch (error) {
    expect(error).toBeInstanceOf(LockOptionError)
    return error as LockOptionError
  }
  throw new Error('nothing was thrown')
}
