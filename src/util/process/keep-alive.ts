/**
 * Keeps the process alive while somebody waits for a lock, or a request is under way. A lock that is merely held does not: sockets and
 * timers of the library never keep the process alive by themselves.
 */

import { runOutsideContext } from '../async/context.js'
import type { Clock, Timer } from '../time/clock.js'
import { clearInterval, setInterval } from '../time/native-timers.js'

/** How long the process is kept alive after the last request, so that a series of requests changes it only once. */
export const LINGER_MS = 10

/** Calls `hold` for the first of many requests, and {@link LINGER_MS} after the last. Each call costs as much as writing a request. */
export class KeepAlive {
  private busy = false
  private closed = false
  private holding = false
  private timer: Timer | undefined

  constructor(
    private readonly clock: Clock,
    /** Called when the process has to stay alive (true), and when it may end (false). */
    private readonly hold: (active: boolean) => void,
  ) {}

  /** @param busy whether there is something to wait for */
  set(busy: boolean): void {
    if (busy === this.busy || this.closed) return
    this.busy = busy
    if (busy) this.change(true)
    // A timer that is already set will see whether there is something.
    else this.timer ??= this.clock.after(LINGER_MS, () => this.look())
  }

  /** Lets the process end, for good. */
  close(): void {
    this.closed = true
    this.timer?.cancel()
    this.timer = undefined
    this.change(false)
  }

  private look(): void {
    this.timer = undefined
    if (!this.busy) this.change(false)
  }

  private change(holding: boolean): void {
    if (holding === this.holding) return
    this.holding = holding
    this.hold(holding)
  }
}

/** The longest interval of Node's timers. */
const LONGEST_MS = 2 ** 31 - 1

/** Returns a function that keeps the process alive from `true` to `false`, where no socket does it. */
export function createKeepAliveToggle(): (active: boolean) => void {
  let handle: NodeJS.Timeout | undefined
  return (active) => {
    if (active) handle ??= runOutsideContext(() => setInterval(() => {}, LONGEST_MS))
    else if (handle !== undefined) {
      clearInterval(handle)
      handle = undefined
    }
  }
}

/** Runs `task` and keeps the process alive until it settles, even if it only waits on unreferenced sockets and timers. */
export async function withProcessAlive<T>(task: () => Promise<T>): Promise<T> {
  const keepAlive = createKeepAliveToggle()
  keepAlive(true)
  try {
    return await task()
  } finally {
    keepAlive(false)
  }
}
