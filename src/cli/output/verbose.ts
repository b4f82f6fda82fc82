/** `--verbose`, as `flock` has it: says how long it took to get the lock. */

import { onLockEvent } from '../../events.js'
import type { Locksmith } from '../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../options/locksmith.js'
import { formatDuration } from '../args/duration.js'
import type { ParsedArgs } from '../args/options.js'
import type { CliResult } from './cli-result.js'
import { printMessage } from './terminal.js'

type Start = (locksmith: Locksmith, parsed: ParsedArgs, options: LocksmithOptions) => Promise<CliResult>

/** Says how long each lock took. Returns the function that stops this. */
export function printGrants(): () => void {
  return onLockEvent('halocksmith:granted', ({ name, waitedMs }) =>
    printMessage(`the lock ${JSON.stringify(name)} was granted after ${formatDuration(waitedMs)}`),
  )
}

export function withVerboseOutput(start: Start): Start {
  return async (locksmith, parsed, options) => {
    if (!parsed.values.verbose) return start(locksmith, parsed, options)
    const stop = printGrants()
    try {
      return await start(locksmith, parsed, options)
    } finally {
      stop()
    }
  }
}
