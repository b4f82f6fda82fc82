/** Counts the cases that an invariant has checked, and those that its exceptions have excused. */

/** Whether each exception applies, by its name. */
export type Exceptions = Readonly<Record<string, boolean | undefined>>

export interface Row {
  checkedCount: number
  /** By the name of the first exception that applied. */
  readonly excused: Record<string, number>
  /** How often each allowance has widened a limit that was still checked. */
  readonly allowed: Record<string, number>
}

/** By the name of the invariant. */
export type Counts = Record<string, Row>

export const applies = (exceptions: Exceptions): boolean => Object.values(exceptions).includes(true)

const getRow = (counts: Counts, name: string): Row => (counts[name] ??= { checkedCount: 0, excused: {}, allowed: {} })

function increase(counts: Record<string, number>, name: string, count = 1): void {
  counts[name] = (counts[name] ?? 0) + count
}

export class Tally {
  private readonly row: Row

  constructor(
    private readonly counts: Counts,
    private readonly name: string,
  ) {
    this.row = getRow(counts, name)
  }

  /** Counts one case, and returns whether it is to be checked. Call it before looking at the outcome, or only violations would count. */
  checks(...groups: Exceptions[]): boolean {
    for (const exceptions of groups) {
      const name = Object.keys(exceptions).find((key) => exceptions[key])
      if (name === undefined) continue
      increase(this.row.excused, name)
      return false
    }
    this.row.checkedCount += 1
    return true
  }

  /** Counts the allowances that are not zero, and returns their sum. */
  allow(allowances: Readonly<Record<string, number>>): number {
    let sum = 0
    for (const [name, amount] of Object.entries(allowances)) {
      if (amount > 0) increase(this.row.allowed, name)
      sum += amount
    }
    return sum
  }

  /** Returns a further row, for cases that would go unnoticed among the others. */
  getPart(description: string): Tally {
    return new Tally(this.counts, `${this.name}, ${description}`)
  }
}

export function addCounts(totals: Counts, counts: Counts): void {
  for (const [invariant, row] of Object.entries(counts)) {
    const total = getRow(totals, invariant)
    total.checkedCount += row.checkedCount
    for (const kind of ['excused', 'allowed'] as const)
      for (const [name, count] of Object.entries(row[kind])) increase(total[kind], name, count)
  }
}
