import type { HistoryEvent, HoldRecord } from '../history.js'
import { formatHold, getProcessLabel } from './exclusion.js'

const NS_PER_MS = 1_000_000
/** Each hold is compared with this many recent grants of its name, which bounds the memory of long runs. */
const MAX_GRANTS = 1_000

/** The first and the latest hold of one grant of the store. */
interface Grant {
  readonly process: string
  readonly first: HoldRecord
  last: HoldRecord
}

/**
 * A process that has lost a lock never uses a token as large as a later holder's, even if it has not detected the loss.
 *
 * The order of entry does not show which holder is the later one, because a grant can be lost before it arrives. So the rule compares the
 * grants of different processes that exclude each other. One is later than another if its first token is at least as large, or if it was
 * requested after the other had arrived. All tokens of the earlier grant must be smaller than those of the later one.
 */
export class TokenOrderRule {
  /** Number of local handoffs. */
  handoffs = 0
  /** Number of local handoffs after a later holder had started. */
  handoffsAfterLoss = 0
  readonly #grants = new Map<string, Grant[]>()

  /** @param gapMs see `RunRecord.tokenGapMs` */
  constructor(private readonly gapMs: number | undefined) {}

  check(event: HistoryEvent): string[] {
    if (event.kind !== 'in') return []
    const grants = this.#grants.get(event.name) ?? []
    this.#grants.set(event.name, grants)
    const known = event.grantId === undefined ? undefined : grants.findLast(({ first }) => first.grantId === event.grantId)
    const grant = known ?? { process: getProcessLabel(event.holder), first: event, last: event }
    grant.last = event
    const conflicting = grants.filter((other) => other.process !== grant.process && conflicts(other.first, event))
    if (known !== undefined) {
      this.handoffs++
      if (conflicting.some((other) => this.#isLater(other, grant))) this.handoffsAfterLoss++
    } else if (grants.push(grant) > MAX_GRANTS) grants.shift()
    if (this.gapMs === undefined) return []
    for (const other of conflicting) {
      const violation = this.#compare(grant, other) ?? this.#compare(other, grant)
      if (violation !== undefined) return [violation]
    }
    return []
  }

  #compare(former: Grant, later: Grant): string | undefined {
    if (former.last.fencingToken < later.first.fencingToken || !this.#isLater(later, former)) return undefined
    return `token of a former holder is too large: ${formatHold(former.last)}, replaced by ${formatHold(later.first)}`
  }

  #isLater({ first }: Grant, { first: other }: Grant): boolean {
    if (first.fencingToken >= other.fencingToken) return true
    return first.idleAtNs !== undefined && Number(first.idleAtNs - other.atNs) > (this.gapMs ?? 0) * NS_PER_MS
  }
}

const conflicts = (a: HoldRecord, b: HoldRecord): boolean =>
  a.exclusive || b.exclusive || a.permits + b.permits > (a.limit ?? Number.POSITIVE_INFINITY)
