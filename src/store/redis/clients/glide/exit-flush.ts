/** Delays process exit until GLIDE has sent the final commands. GLIDE sends them from a native thread, which ends with the process. */

import { readSync } from 'node:fs'
import type { GlideClient } from './library.js'

/** The maximum number of polls for replies, one per millisecond. This bounds the delay of the exit. */
const MAX_POLLS = 500
/** After this many consecutive polls without a further reply, no more are expected. The first reply may belong to an earlier command. */
const MAX_IDLE_POLLS = 10

/** Blocks until replies have arrived and then stopped, and discards them. Only a reply proves that a command was sent. */
export function drainRepliesSync({ socket }: GlideClient): void {
  const fd = socket?._handle?.fd
  // On Windows the handle has no file descriptor, but GLIDE does not run there anyway.
  if (fd === undefined || fd < 0) return
  const buffer = Buffer.allocUnsafe(65_536)
  const sleepCell = new Int32Array(new SharedArrayBuffer(4))
  let idlePolls = Number.NEGATIVE_INFINITY
  for (let poll = 0; poll < MAX_POLLS && idlePolls < MAX_IDLE_POLLS; poll++) {
    Atomics.wait(sleepCell, 0, 0, 1)
    try {
      if (readSync(fd, buffer) === 0) return
      idlePolls = 0
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') return
      idlePolls += 1
    }
  }
}
