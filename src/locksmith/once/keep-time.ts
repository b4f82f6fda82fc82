/** Determines how long a result of `once()` is cached. The callback has already succeeded, so a faulty `keepMs` function only warns. */

import { types } from 'node:util'
import { MAX_DURATION_MS } from '../../checks.js'
import type { ManagedLock } from '../../locks/held-lock.js'
import { isError } from '../../util/time/native-timers.js'

/** Returns a whole number of milliseconds. A negative duration, such as that of an expired token, counts as 0. */
export function computeKeepMs({ name, warnings }: ManagedLock, getKeepMs: () => unknown): number {
  let problem: string
  try {
    const keepMs = getKeepMs()
    if (typeof keepMs === 'number' && keepMs <= MAX_DURATION_MS) return Math.max(0, Math.floor(keepMs))
    if (types.isPromise(keepMs)) keepMs.catch(() => undefined)
    problem = `returned ${describeValue(keepMs)}`
  } catch (error) {
    problem = `threw ${isError(error) ? `${error.name}: ${error.message}` : describeValue(error)}`
  }
  const remedy = `It must return a duration of at most ${MAX_DURATION_MS} ms`
  warnings.warn(
    'ONCE_RESULT',
    `The result of once(${JSON.stringify(name)}) is not cached, because the keepMs function ${problem}. ${remedy}`,
    name,
  )
  return 0
}

/** Shows only the type of a string or object, which may be a secret, such as the access token that is being cached. */
function describeValue(value: unknown): string {
  if (typeof value === 'number' || value === undefined || value === null) return String(value)
  return types.isPromise(value) ? 'a promise' : `a value of type ${typeof value}`
}
