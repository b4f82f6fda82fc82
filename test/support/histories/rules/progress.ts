import type { HistoryEvent } from '../history.js'

const FAILURES: ReadonlySet<string> = new Set(['lost', 'timed out', 'unavailable'])

/** While the store is healthy, no holder loses its lock and every waiter is served, however slow its process or its connection is. */
export class ProgressRule {
  constructor(private readonly isGuaranteed: boolean) {}

  check(event: HistoryEvent): string[] {
    if (!this.isGuaranteed || event.kind !== 'told' || !FAILURES.has(event.answer)) return []
    return [`no progress on a healthy store: a call of ${event.holder} ended with "${event.answer}" at ${event.atNs}`]
  }
}
