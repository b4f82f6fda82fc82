import type { HistoryEvent } from '../history.js'

/**
 * A new holder starts with at least two thirds of its `ttlMs`. A process can be descheduled between receiving a lock and reading its lease,
 * so the time that may have passed in between counts as part of the lease.
 */
export class InitialLeaseRule {
  checkedLeases = 0

  check(event: HistoryEvent): string[] {
    if (event.kind !== 'start') return []
    this.checkedLeases++
    const { holder, names, method, ttlMs, remainingMs, uncertaintyMs, atNs } = event
    if (remainingMs + uncertaintyMs >= (2 * ttlMs) / 3) return []
    return [
      `short initial lease: ${method}() gave ${holder} ${Math.round(remainingMs)} of ${ttlMs} ms on '${names.join("', '")}' at ${atNs}`,
    ]
  }
}
