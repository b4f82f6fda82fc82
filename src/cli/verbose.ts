/** `--verbose`, as `flock` has it: says how long it took to get the lock. */

import { onLockEvent } from '../events.js'
import type { Locksmith } from '../locksmith/locksmith.js'
import type { LocksmithOptions } from '../options/locksmith.js'
import { showDuration } from './duration.js'
import type { Parsed } from './options.js'
import type { Outcome } from './outcome.js'
import { say } from './terminal.js'

type Start = (locksmith: Locksmith, parsed: Parsed, options: LocksmithOptions) => Promise<Outcome>

/** Says how long each lock took. Returns the function that stops this. */
export function tellGrants(): () => void {
  return onLockEvent('halocksmith:granted', ({ name, waitedMs }) =>
    say(`the lock ${JSON.stringify(name)} was granted after ${showDuration(waitedMs)}`),
  )
}

export function verbose(start: Start): Start {
  return async (locksmith, parsed, options) => {
    if (!parsed.values.verbose) return start(locksmith, parsed, options)
    const stop = tellGrants()
    try {
      return await start(locksmith, parsed, options)
    } finally {
      stop()
    }
  }
}
