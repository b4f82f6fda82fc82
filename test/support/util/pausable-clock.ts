import type { Timer } from '../../../src/memory.js'
import { FakeClock, flushMicrotasks } from '../../../src/testing/fake-clock.js'

/** A fake clock for a virtual machine that may have been paused or had its wall clock set. The two cases are indistinguishable. */
export class PausableClock extends FakeClock {
  private readonly gaps: { atMs: number; byMs: number }[] = []
  private readonly early = new Set<{ timer: Timer; fire: () => void }>()

  missedMs(sinceMs: number): number {
    return this.gaps.reduce((sum, { atMs, byMs }) => (atMs > sinceMs ? sum + byMs : sum), 0)
  }

  override after(delayMs: number, fire: () => void, early = false): Timer {
    if (!early) return super.after(delayMs, fire)
    const entry = { timer: super.after(delayMs, () => once()), fire }
    const once = (): void => void (this.early.delete(entry) && fire())
    this.early.add(entry)
    return { cancel: () => void (this.early.delete(entry) && entry.timer.cancel()) }
  }

  /** Records that `byMs` may have passed unnoticed. Early timers do not fire until {@link detectGap} is called. */
  async addGap(byMs: number): Promise<void> {
    await this.advance(1)
    this.gaps.push({ atMs: this.now(), byMs })
  }

  /** Simulates a read of the clock that detects the gap, which fires all early timers. */
  async detectGap(): Promise<void> {
    await this.advance(1)
    for (const entry of [...this.early]) {
      this.early.delete(entry)
      entry.timer.cancel()
      entry.fire()
    }
    await flushMicrotasks()
  }
}
