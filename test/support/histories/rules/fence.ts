import type { HistoryEvent, WriteRecord } from '../history.js'
import type { ExclusionRule } from './exclusion.js'

/**
 * No write is accepted after a write with a higher token. This is checked independently of the resource's own decision. Where mutual
 * exclusion is guaranteed, the current holder also has the highest token, so none of its writes may be rejected.
 */
export class FencingRule {
  writes = 0
  rejected = 0
  readonly #maxTokens = new Map<string, number>()

  constructor(private readonly exclusionRule: ExclusionRule) {}

  check(event: HistoryEvent): string[] {
    return event.kind === 'write' ? this.#checkWrite(event) : []
  }

  #checkWrite(write: WriteRecord): string[] {
    const { name, holder, fencingToken, accepted } = write
    const maxToken = this.#maxTokens.get(name) ?? 0
    this.writes++
    if (!accepted) {
      this.rejected++
      if (!this.exclusionRule.appliesTo(name) || !this.exclusionRule.isHolding(write)) return []
      return [`a write by ${holder} to '${name}' with token ${fencingToken} was rejected while it held the lock`]
    }
    this.#maxTokens.set(name, Math.max(maxToken, fencingToken))
    return fencingToken < maxToken ? [`a stale write by ${holder} to '${name}' was accepted: token ${fencingToken} after ${maxToken}`] : []
  }
}
