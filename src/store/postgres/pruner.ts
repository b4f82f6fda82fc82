/** Deletes the rows of names that are no longer used, some pages of the table at a time. */

import { systemClock, type Timer } from '../../util/time/clock.js'
import type { PostgresRow } from './driver-connection.js'
import { getColumn, type LockTable } from './lock-table.js'

const PAGES = 200
const EVERY_MS = 10_000
/** The next pages follow after this time if many names were deleted. */
const SOONER_MS = 500
const MUCH = 100

export class Pruner {
  private timer: Timer | undefined
  private closed = false

  constructor(
    private readonly table: LockTable,
    private readonly ask: (text: string) => Promise<readonly PostgresRow[]>,
  ) {}

  /** May be called more than once. */
  start(): void {
    if (this.timer === undefined) this.goOn(EVERY_MS * Math.random())
  }

  close(): void {
    this.closed = true
    this.timer?.cancel()
  }

  private goOn(delayMs: number): void {
    if (this.closed) return
    this.timer = systemClock.after(delayMs, () => {
      // If it fails, the next run or another process does it.
      this.prune().then(
        (count) => this.goOn(count > MUCH ? SOONER_MS : EVERY_MS),
        () => this.goOn(EVERY_MS),
      )
    })
  }

  /** Resolves to how many names were deleted. */
  private async prune(): Promise<number> {
    const [size] = await this.ask(this.table.pageCountSql)
    const from = Math.floor(Math.random() * Math.max(1, Number(getColumn(size, 'pages')) - PAGES / 2))
    const [gone] = await this.ask(this.table.buildPruneSql(from, PAGES))
    return Number(getColumn(gone, 'count'))
  }
}
