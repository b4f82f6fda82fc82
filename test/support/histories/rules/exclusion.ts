import type { HistoryEvent, HoldRecord } from '../history.js'

/** Tokens count microseconds. One this far below the maximum can only recur if tokens go backward, which is checked separately. */
const TOKEN_RETENTION_US = 60_000_000
const MAX_TOKENS = 20_000

/**
 * The permits in use never exceed the limit, an exclusive holder is always alone, and fencing tokens increase.
 *
 * Only *definite* holds count. A hold lasts from the acquire until the process released the lock, learned of its loss or was killed, and
 * never beyond the validity that the last lease check reported. So there are no false positives.
 *
 * Between claims that exclude each other, tokens must increase in order of entry. Concurrent holders may enter in a different order than
 * they were granted, so their tokens only need to be unique.
 */
export class ExclusionRule {
  entries = 0
  maxPermitsInUse = 0
  readonly #locks = new Map<string, LockState>()
  readonly #killed = new Set<string>()

  /**
   * @param exclusive whether mutual exclusion is guaranteed; if not, only the uniqueness of tokens is checked
   * @param revokedNames the names for which it is not guaranteed in any case
   */
  constructor(
    private readonly exclusive: boolean,
    private readonly revokedNames: readonly string[] = [],
  ) {}

  /** Whether mutual exclusion is guaranteed for the name. */
  appliesTo(name: string): boolean {
    return this.exclusive && !this.revokedNames.includes(name)
  }

  /** Processes the next event in time order, and returns the violations that it causes. */
  check(event: HistoryEvent): string[] {
    switch (event.kind) {
      case 'in':
        return this.#enter(event)
      case 'out':
        return this.#leave(event)
      case 'look': {
        const record = this.#getState(event.name).inside.get(event.holder)
        if (record !== undefined) this.#getState(event.name).inside.set(event.holder, { ...record, untilNs: event.untilNs })
        return []
      }
      case 'killed':
        this.#killed.add(event.process)
        for (const { inside } of this.#locks.values()) {
          for (const holder of inside.keys()) if (belongsTo(event.process, holder)) inside.delete(holder)
        }
        return []
      default:
        return []
    }
  }

  /** Whether the holder definitely holds the lock with this token. */
  isHolding({ name, holder, fencingToken, atNs }: Pick<HoldRecord, 'name' | 'holder' | 'fencingToken' | 'atNs'>): boolean {
    const record = this.#locks.get(name)?.inside.get(holder)
    return record?.fencingToken === fencingToken && isValidAt(record, atNs)
  }

  #getState(name: string): LockState {
    const state = this.#locks.get(name) ?? { inside: new Map(), tokens: new Set(), largest: 0, largestExclusive: 0 }
    this.#locks.set(name, state)
    return state
  }

  #enter(record: HoldRecord): string[] {
    this.entries++
    const state = this.#getState(record.name)
    // The process may have stalled since the grant, in which case the lock itself reports that it has expired.
    const isHeld = isValidAt(record, record.atNs)
    const violations = this.#checkToken(state, record, isHeld)
    // The record was written between the process's `killed` record and its death.
    if (this.#killed.has(getProcessLabel(record.holder))) return violations
    const others = [...state.inside.values()].filter((other) => isHeld && isValidAt(other, record.atNs))
    const permits = others.reduce((sum, other) => sum + other.permits, record.permits)
    const { limit = Number.POSITIVE_INFINITY } = record
    this.maxPermitsInUse = Math.max(this.maxPermitsInUse, permits)
    if (this.appliesTo(record.name)) {
      if (state.inside.has(record.holder)) violations.push(`acquired twice by the same holder: ${formatHold(record)}`)
      if (others.some((other) => other.exclusive || record.exclusive)) {
        violations.push(`acquired while held by ${others.map(formatHold).join(' and ')}: ${formatHold(record)}`)
      } else if (permits > limit) violations.push(`${permits} permits of ${limit} in use: ${formatHold(record)}`)
    }
    state.inside.set(record.holder, record)
    return violations
  }

  #checkToken(state: LockState, record: HoldRecord, isHeld: boolean): string[] {
    const { fencingToken, exclusive, limit } = record
    const violations: string[] = []
    if (state.tokens.has(fencingToken)) violations.push(`duplicate fencing token: ${formatHold(record)}`)
    const mustExceed = exclusive || limit === 1 ? state.largest : state.largestExclusive
    if (this.appliesTo(record.name) && isHeld && fencingToken <= mustExceed)
      violations.push(`fencing token is not greater than ${mustExceed}: ${formatHold(record)}`)
    state.tokens.add(fencingToken)
    state.largest = Math.max(state.largest, fencingToken)
    if (exclusive) state.largestExclusive = Math.max(state.largestExclusive, fencingToken)
    if (state.tokens.size > MAX_TOKENS) {
      for (const token of state.tokens) if (token < state.largest - TOKEN_RETENTION_US) state.tokens.delete(token)
    }
    return violations
  }

  #leave(record: HoldRecord): string[] {
    if (this.#killed.has(getProcessLabel(record.holder))) return []
    const { inside } = this.#getState(record.name)
    if (inside.get(record.holder)?.fencingToken !== record.fencingToken) return [`released without being held: ${formatHold(record)}`]
    inside.delete(record.holder)
    return []
  }
}

interface LockState {
  readonly inside: Map<string, HoldRecord>
  readonly tokens: Set<number>
  largest: number
  largestExclusive: number
}

export const getProcessLabel = (holder: string): string => holder.slice(0, holder.lastIndexOf('.'))

const belongsTo = (process: string, holder: string): boolean => getProcessLabel(holder) === process

const isValidAt = ({ untilNs }: HoldRecord, atNs: bigint): boolean => untilNs === undefined || atNs <= untilNs

export const formatHold = (record: HoldRecord): string =>
  `${record.holder} on '${record.name}' with token ${record.fencingToken} at ${record.atNs}`
