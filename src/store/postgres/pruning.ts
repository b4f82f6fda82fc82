/** Deletes the rows of names that are no longer used, some pages of the table at a time. */

import { systemClock, type Timer } from '../../util/clock.js'
import type { Row } from './session.js'
import { type Table, textOf } from './table.js'

const PAGES = 200
const EVERY_MS = 10_000
/** The next pages follow after this time if many names were deleted. */
const SOONER_MS = 500
const MUCH = 100

export class Pruning {
  private timer: Timer | undefined
  private closed = false

  constructor(
    private readonly table: Table,
    private readonly ask: (text: string) => Promise<readonly Row[]>,
  ) {}

  /** May be called more than once. */
  begin(): void {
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
    const [size] = await this.ask(this.table.pages)
    const from = Math.floor(Math.random() * Math.max(1, Number(textOf(size, 'pages')) - PAGES / 2))
    const [gone] = await this.ask(this.table.prune(from, PAGES))
    return Number(textOf(gone, 'count'))
  }
}
