/**
 * Keeps the process alive while a claim is waiting or a request is in flight. Merely holding a lock does not keep it alive: all of the
 * library's sockets and timers are unreferenced.
 */

import { runOutsideContext } from '../async/context.js'
import type { Clock, Timer } from '../time/clock.js'
import { clearInterval, setInterval } from '../time/native-timers.js'

/** How long the process stays alive after the last request, so that a series of requests toggles the keep-alive only once. */
export const LINGER_MS = 10

/** Debounces a keep-alive toggle: on at the first request, off {@link LINGER_MS} after the last. A toggle costs as much as a write. */
export class KeepAlive {
  private busy = false
  private closed = false
  private isActive = false
  private timer: Timer | undefined

  constructor(
    private readonly clock: Clock,
    /** Called with true when the process must stay alive, and with false when it may exit. */
    private readonly toggle: (active: boolean) => void,
  ) {}

  /** @param busy whether any work is pending */
  set(busy: boolean): void {
    if (busy === this.busy || this.closed) return
    this.busy = busy
    if (busy) this.setActive(true)
    // A running timer is reused: it checks `busy` when it fires.
    else this.timer ??= this.clock.after(LINGER_MS, () => this.onLingerEnd())
  }

  /** Permanently stops keeping the process alive. */
  close(): void {
    this.closed = true
    this.timer?.cancel()
    this.timer = undefined
    this.setActive(false)
  }

  private onLingerEnd(): void {
    this.timer = undefined
    if (!this.busy) this.setActive(false)
  }

  private setActive(active: boolean): void {
    if (active === this.isActive) return
    this.isActive = active
    this.toggle(active)
  }
}

/** The maximum delay of a Node.js timer. */
const MAX_DELAY_MS = 2 ** 31 - 1

/** Returns a function that switches a referenced timer on (true) and off (false), for use where no socket keeps the process alive. */
export function createKeepAliveToggle(): (active: boolean) => void {
  let handle: NodeJS.Timeout | undefined
  return (active) => {
    if (active) handle ??= runOutsideContext(() => setInterval(() => {}, MAX_DELAY_MS))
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
