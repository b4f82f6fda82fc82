/**
 * A database does not notice a closed socket while a statement waits, for example for a synchronous standby. A store that replaced its
 * connection after each timeout would leave one more behind each time, until the server had none left for the application. So a new
 * connection is not used while a statement of the previous one is still running.
 */

import { sleep, waitAtMost } from '../util/async/timeout.js'
import { withProcessAlive } from '../util/process/keep-alive.js'
import { systemClock } from '../util/time/clock.js'

const POLL_MS = 250
const MAX_POLLS = 16
/** With the timeouts of `shutDown()`, this stays within the 1.5 seconds that `close()` may take without a reply. */
const LAST_REPLY_TIMEOUT_MS = 50

/** Waits briefly for the statements in flight before a connection is closed. A server logs a warning if it cannot deliver a reply. */
export function waitForLastReply(replied: Promise<unknown>): Promise<void> {
  return withProcessAlive(() => waitAtMost(LAST_REPLY_TIMEOUT_MS, systemClock, replied))
}

/**
 * @param getState resolves to what the statement waits for, or to undefined if the server is not running it
 * @throws Error if it is still running after some seconds
 */
export async function waitForAbandonedStatement(getState: () => Promise<string | undefined>): Promise<void> {
  for (let polls = 1; ; polls++) {
    const state = await getState()
    if (state === undefined) return
    const remedy = 'Check its synchronous replicas, its disk, and sessions that lock the table'
    if (polls === MAX_POLLS) throw new Error(`the server is blocked (${state}). ${remedy}`)
    await sleep(systemClock, POLL_MS)
  }
}
