/** When the process ends, GLIDE's thread ends too, which writes commands to the server. So this waits until the last commands were sent. */

import { readSync } from 'node:fs'
import type { GlideClient } from './library.js'

/** How often to look for answers, every millisecond. The end of the process is delayed by no more than that. */
const LOOKS = 500
/** After so many looks in a row without another answer, no more are expected. The first answer may be to an earlier command. */
const QUIET_LOOKS = 10

/** Blocks the process until answers have come and no more follow. Only answers show that the commands were sent. They are thrown away. */
export function drainRepliesSync({ socket }: GlideClient): void {
  const pipe = socket?._handle?.fd
  // On Windows Node has no such number, but there is no GLIDE either.
  if (pipe === undefined || pipe < 0) return
  const answers = Buffer.allocUnsafe(65_536)
  const never = new Int32Array(new SharedArrayBuffer(4))
  let quietLooks = Number.NEGATIVE_INFINITY
  for (let look = 0; look < LOOKS && quietLooks < QUIET_LOOKS; look++) {
    Atomics.wait(never, 0, 0, 1)
    try {
      if (readSync(pipe, answers) === 0) return
      quietLooks = 0
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') return
      quietLooks += 1
    }
  }
}
