/**
 * Ends the calls that have a documented time limit when the server does not respond. A store's own timeouts are longer, because it
 * reconnects and repeats the request. A server that responds to other requests is not silent, so a long queue of them fails none.
 */

import type { LockStore, StoreFailure } from '../store/store.js'
import type { HeapEntry } from '../util/collections/deadline-heap.js'
import { type Clock, STALL_THRESHOLD_MS, type Timer } from '../util/time/clock.js'
import { DeadlineTimer } from '../util/time/deadline-timer.js'

const SILENCE_MS = 2_000
/** After this long without a reply, a store may have to connect first, or to replace a connection that was dropped unnoticed. */
const IDLE_MS = 10_000

interface Watch extends HeapEntry, Timer {
  readonly silenceMs: number
  readonly onSilence: (cause: StoreFailure | undefined) => void
}

export class SilenceMonitor {
  private readonly timer: DeadlineTimer<Watch>

  constructor(
    private readonly store: Pick<LockStore, 'lastReplyAtMs' | 'lastError' | 'reconnectIfSilent'>,
    private readonly clock: Clock,
  ) {
    this.timer = new DeadlineTimer(clock, () => this.check())
  }

  /** Calls `onSilence` once the server is silent, but not before `dueMs`. Does nothing if the store does not report its replies. */
  watch(dueMs: number, onSilence: Watch['onSilence'], silenceMs = SILENCE_MS): Timer | undefined {
    if (this.store.lastReplyAtMs === undefined) return undefined
    const watch: Watch = { dueMs, heapIndex: -1, silenceMs, onSilence, cancel: () => this.timer.remove(watch) }
    this.timer.set(watch, dueMs)
    return watch
  }

  /** Limits a request of a single attempt. On an idle store, only the timeouts of the store apply. */
  watchAttempt(onSilence: Watch['onSilence']): Timer | undefined {
    const nowMs = this.clock.now()
    const { lastReplyAtMs } = this.store
    if (lastReplyAtMs === undefined || nowMs - lastReplyAtMs >= IDLE_MS) return undefined
    const onHalfTime = () => {
      timer = this.watch(this.clock.now() + SILENCE_MS / 2, onSilence)
      this.store.reconnectIfSilent?.()
    }
    let timer = this.watch(nowMs + SILENCE_MS / 2, onHalfTime, SILENCE_MS / 2)
    return { cancel: () => timer?.cancel() }
  }

  close(): void {
    this.timer.close()
  }

  private check(): void {
    const nowMs = this.clock.now()
    for (let watch = this.timer.first; watch !== undefined && watch.dueMs <= nowMs; watch = this.timer.first) {
      const lateMs = nowMs - watch.dueMs
      // After a blocked event loop, the request may be unsent, or its reply unread.
      const graceMs = lateMs > STALL_THRESHOLD_MS ? Math.min(lateMs, SILENCE_MS / 2) : 0
      const dueMs = Math.max(nowMs + graceMs, (this.store.lastReplyAtMs ?? 0) + watch.silenceMs)
      if (dueMs > nowMs) {
        this.timer.set(watch, dueMs)
      } else {
        watch.cancel()
        watch.onSilence(this.store.lastError)
      }
    }
  }
}
