/** Checks a history against all rules. Events can be added in batches and are discarded once checked, so hours of history fit in memory. */

import { type HistoryEvent, type RunRecord, sortByTime } from './history.js'
import { CallRule } from './rules/calls.js'
import { ExclusionRule } from './rules/exclusion.js'
import { ExitRule } from './rules/exit.js'
import { FairnessRule } from './rules/fairness.js'
import { FencingRule } from './rules/fence.js'
import { InitialLeaseRule } from './rules/initial-lease.js'
import { ProgressRule } from './rules/progress.js'
import { RecoveryRule } from './rules/recovery.js'
import { TokenOrderRule } from './rules/token-order.js'

/** Further violations would add no information. */
const MAX_VIOLATIONS = 1_000

export class HistoryChecker {
  /** Descriptions of the violations found so far. */
  readonly violations: string[] = []
  readonly #run: RunRecord
  readonly #exclusion: ExclusionRule
  readonly #initialLease = new InitialLeaseRule()
  readonly #tokenOrder: TokenOrderRule
  readonly #calls: CallRule
  readonly #progress: ProgressRule
  readonly #fairness: FairnessRule
  readonly #fence: FencingRule
  readonly #recovery = new RecoveryRule()
  readonly #exits: ExitRule
  /** Events that were added but not yet checked. */
  #events: HistoryEvent[] = []

  constructor(run: RunRecord) {
    this.#run = run
    this.#exclusion = new ExclusionRule(run.exclusive, run.revokedNames)
    this.#tokenOrder = new TokenOrderRule(run.tokenGapMs)
    this.#calls = new CallRule(run.timeoutFactor)
    this.#progress = new ProgressRule(run.servedWithinMs !== undefined)
    this.#fairness = new FairnessRule(run)
    this.#fence = new FencingRule(this.#exclusion)
    this.#exits = new ExitRule(run.warnings)
  }

  /** Adds events in any order. None may be older than the events already checked. */
  add(events: readonly HistoryEvent[]): void {
    this.#events = this.#events.concat(events)
  }

  /** Checks the events before `atNs`. Call it only when no process can add more events for that period. */
  checkUntil(atNs: bigint): void {
    this.#check(this.#events.filter((event) => event.atNs < atNs))
    this.#events = this.#events.filter((event) => event.atNs >= atNs)
    this.#report(this.#calls.overdue(atNs))
  }

  /** Checks the remaining events, after all processes have exited. */
  finish(): void {
    this.#check(this.#events.splice(0))
    this.#report([...this.#calls.unsettled(), ...this.#recovery.missing()])
  }

  /** A one-line summary of what was checked. */
  get summary(): string {
    const { entries, maxPermitsInUse } = this.#exclusion
    const { checkedWaits, maxOvertaken } = this.#fairness
    const { writes, rejected } = this.#fence
    const results = Object.entries(this.#calls.resultCounts).map(([result, count]) => `${result} ${count}`)
    const order =
      this.#run.overtaken === undefined ? '' : `; ${checkedWaits} waits checked for fairness, overtaken at most ${maxOvertaken} times`
    const { handoffs, handoffsAfterLoss } = this.#tokenOrder
    const holds = `${entries} holds, ${handoffs} by local handoff (${handoffsAfterLoss} after a loss), ${this.#initialLease.checkedLeases} initial leases`
    return `${holds}, at most ${maxPermitsInUse} permits in use; ${results.join(', ')}; writes ${writes}, rejected as stale ${rejected}${order}`
  }

  /** Number of entries into a critical section. */
  get entries(): number {
    return this.#exclusion.entries
  }

  #check(events: readonly HistoryEvent[]): void {
    const rules = [
      this.#fence,
      this.#exclusion,
      this.#initialLease,
      this.#tokenOrder,
      this.#calls,
      this.#progress,
      this.#fairness,
      this.#recovery,
      this.#exits,
    ]
    for (const event of sortByTime(events)) for (const rule of rules) this.#report(rule.check(event))
  }

  #report(violations: readonly string[]): void {
    this.violations.push(...violations.slice(0, MAX_VIOLATIONS - this.violations.length))
  }
}

/** Checks a complete history. */
export function checkHistory(events: readonly HistoryEvent[]): HistoryChecker {
  const run = events.find((event) => event.kind === 'run')
  if (run === undefined) throw new Error('the history has no "run" record')
  const checker = new HistoryChecker(run)
  checker.add(events)
  checker.finish()
  return checker
}
