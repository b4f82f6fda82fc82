/** Implements `--verbose` like flock(1): prints how long it took to acquire the lock. */

import { onLockEvent } from '../../events.js'
import type { Locksmith } from '../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../options/locksmith.js'
import { formatDuration } from '../args/duration.js'
import type { ParsedArgs } from '../args/options.js'
import type { CliResult } from './cli-result.js'
import { printMessage } from './terminal.js'

type Execute = (locksmith: Locksmith, parsed: ParsedArgs, options: LocksmithOptions) => Promise<CliResult>

/** Prints the wait time of each acquisition. Returns a function that unsubscribes. */
export function printGrants(): () => void {
  return onLockEvent('halocksmith:granted', ({ name, waitedMs }) =>
    printMessage(`the lock ${JSON.stringify(name)} was granted after ${formatDuration(waitedMs)}`),
  )
}

export function withVerboseOutput(execute: Execute): Execute {
  return async (locksmith, parsed, options) => {
    if (!parsed.values.verbose) return execute(locksmith, parsed, options)
    const unsubscribe = printGrants()
    try {
      return await execute(locksmith, parsed, options)
    } finally {
      unsubscribe()
    }
  }
}
