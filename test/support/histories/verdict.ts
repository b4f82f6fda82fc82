/** Checks a history against all rules. Events can be added in batches and are discarded once checked, so hours of history fit in memory. */

import { type HistoryEvent, inOrder, type RunRecord } from './history.js'
import { Calls } from './rules/calls.js'
import { Endings } from './rules/endings.js'
import { Fence } from './rules/fence.js'
import { Holds } from './rules/holds.js'
import { Order } from './rules/order.js'
import { Recovery } from './rules/recovery.js'

/** Further violations would add no information. */
const MAX_VIOLATIONS = 1_000

export class Verdict {
  /** Descriptions of the violations found so far. */
  readonly wrong: string[] = []
  readonly #run: RunRecord
  readonly #exclusion: Holds
  readonly #calls = new Calls()
  readonly #fairness: Order
  readonly #fence: Fence
  readonly #recovery = new Recovery()
  readonly #exits: Endings
  /** Events that were added but not yet checked. */
  #events: HistoryEvent[] = []

  constructor(run: RunRecord) {
    this.#run = run
    this.#exclusion = new Holds(run.exclusive)
    this.#fairness = new Order(run)
    this.#fence = new Fence(this.#exclusion, run.exclusive)
    this.#exits = new Endings(run.warnings)
  }

  /** Adds events in any order. None may be older than the events already checked. */
  add(events: readonly HistoryEvent[]): void {
    this.#events = this.#events.concat(events)
  }

  /** Checks the events before `atNs`. Call it only when no process can add more events for that period. */
  judgeUntil(atNs: bigint): void {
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
    const { entries, maxInside } = this.#exclusion
    const { judged, most } = this.#fairness
    const { writes, refused } = this.#fence
    const answers = Object.entries(this.#calls.answers).map(([answer, count]) => `${answer} ${count}`)
    const order = this.#run.overtaken === undefined ? '' : `; ${judged} waits in order, overtaken ${most} times at most`
    return `${entries} holds, ${maxInside} permits at once at most; ${answers.join(', ')}; writes ${writes}, refused as stale ${refused}${order}`
  }

  /** Number of entries into a critical section. */
  get entries(): number {
    return this.#exclusion.entries
  }

  #check(events: readonly HistoryEvent[]): void {
    const rules = [this.#fence, this.#exclusion, this.#calls, this.#fairness, this.#recovery, this.#exits]
    for (const event of inOrder(events)) for (const rule of rules) this.#report(rule.see(event))
  }

  #report(violations: readonly string[]): void {
    this.wrong.push(...violations.slice(0, MAX_VIOLATIONS - this.wrong.length))
  }
}

/** Checks a complete history. */
export function judge(events: readonly HistoryEvent[]): Verdict {
  const run = events.find((event) => event.kind === 'run')
  if (run === undefined) throw new Error('a history begins with a record of the kind "run"')
  const checker = new Verdict(run)
  checker.add(events)
  checker.finish()
  return checker
}
