/** Limits the pages of scans, or other reads, that a store has in flight. A renewal would otherwise wait behind those of all callers. */

import { StoreFailure } from './store.js'

interface WaitingScan<Page> {
  readonly read: () => Promise<Page>
  readonly callers: { resolve(page: Page): void; reject(error: unknown): void }[]
}

export class ScanQueue<Page> {
  /** Oldest first. */
  private readonly waiting = new Map<string, WaitingScan<Page>>()
  private workerCount = 0

  constructor(private readonly maxConcurrency: number) {}

  /** Waiting calls with the same key share one page. A call never joins a read that has started, which may miss the caller's last write. */
  run(key: string, read: () => Promise<Page>): Promise<Page> {
    return new Promise((resolve, reject) => {
      const scan = this.waiting.get(key) ?? { read, callers: [] }
      scan.callers.push({ resolve, reject })
      this.waiting.set(key, scan)
      if (this.workerCount === this.maxConcurrency) return
      this.workerCount += 1
      void Promise.resolve().then(() => this.drain())
    })
  }

  private async drain(): Promise<void> {
    for (const [key, { read, callers }] of this.waiting) {
      this.waiting.delete(key)
      try {
        const page = await read()
        for (const { resolve } of callers) resolve(page)
      } catch (error) {
        for (const { reject } of callers) reject(error)
        // In an outage, the waiting scans would accumulate, and time out one after another.
        if (error instanceof StoreFailure && error.kind === 'unreachable') this.rejectWaiting(error)
      }
    }
    this.workerCount -= 1
  }

  private rejectWaiting(failure: StoreFailure): void {
    for (const { callers } of this.waiting.values()) for (const { reject } of callers) reject(failure)
    this.waiting.clear()
  }
}
