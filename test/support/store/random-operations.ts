/** Random operations for the Lua script, in the format that `lua/ops/` documents. Most refer to claims that hold the lock or wait. */

import type { Random } from '../util/random.mjs'

/** The sessions that make claims. The last one has no subscription, like a process that has exited. */
export const SESSIONS = ['a', 'b', 'c', 'exited'] as const

/** Leases on both sides of each limit in the script: half of the claim window, the claim window, 100 s and an hour. */
const TTLS_MS = [300, 2_499, 2_500, 10_000, 30_000, 30_000, 30_000, 99_999, 100_000, 900_000, 3_600_000, 7_200_000]

/** What the server has stored for a lock. */
export interface StoredLock {
  readonly state: Readonly<Record<string, string>>
  readonly waiters: Readonly<Record<string, string>>
}

/** The fields that stay the same in all requests of a claim. */
interface Claim {
  readonly id: string
  readonly opcode: 'A' | 'O'
  /** Mode, permits, limit, lease and priority. */
  readonly terms: string
  readonly wake: string
}

/** The operations on one lock. */
export class RandomOperations {
  private readonly claims: Claim[] = []
  private readonly countedShare: number

  constructor(
    private readonly random: Random,
    private readonly isVoter: boolean,
  ) {
    this.countedShare = random.pick([0, 0, 0.2, 0.9])
  }

  next(lock: StoredLock, nowMs: number): string {
    const { random } = this
    const holder = this.pickClaim(lock.state)
    const waiter = this.pickClaim(lock.waiters)
    const ticket = lock.waiters[waiter.id]?.split(' ')[5] ?? (nowMs - 1_000) * 1_000
    const lastToken = Number(lock.state.token) || 0
    const usedToken = lastToken + random.pick([0, 1, 999])
    const release = `${holder.id} 0 0 ${random.pick([0, 0, usedToken])}`
    const yieldMode = this.isVoter ? `${random.pick([2, 3])}:${lastToken}:${nowMs}` : '1'

    const choices: [weight: number, create: () => string][] = [
      [24, () => encodeClaim(this.createClaim(), 0, random.pick(['1', '1', '1', '0']))],
      [10, () => encodeClaim(waiter, random.pick([0, ticket]), '1')],
      [2, () => encodeClaim(holder, 0, random.pick(['1', yieldMode]))],
      [2, () => `S ${this.createClaim(0).id} x 1 0 ${random.pick(TTLS_MS)} 0 0 0 - [1]`],
      [30, () => `L ${release}`],
      [1, () => `L ${holder.id} ${random.pick([100, 20_000])} 0 0`],
      [4, () => `L ${random.pick([waiter, waiter, holder]).id} 0 1 0`],
      [3, () => `R ${holder.id} ${random.pick(TTLS_MS)}${random.pick(['', ` ${usedToken} [2]`])}`],
      [1, () => `D ${random.pick([0, 500])} ${release.length} ${release}result`],
      [1, () => `W ${holder.id} ${usedToken}`],
      [1, () => `P ${this.createClaim().id} 1 3 ${random.pick([0, 10_000])} ${holder.id}, [1]`],
      [1, () => `M ${holder.id} 600 30000 receipt ${random.pick(['', 1])} [0]\n[1]`],
      [2, () => random.pick(['F', `F ${holder.id}`])],
      [5, () => random.pick(['Q', 'Q h', 'Q o'])],
      [2, () => random.pick(['G', 'G =result', 'E', 'V'])],
    ]
    return random.pick(choices.flatMap(([weight, create]) => new Array<() => string>(weight).fill(create)))()
  }

  /** Usually returns a claim that has a record in `hash`, and otherwise a recent one, which may have ended. */
  private pickClaim(hash: Readonly<Record<string, string>>): Claim {
    const recorded = this.claims.filter(({ id }) => id in hash && !hash[id]?.startsWith('w'))
    if (recorded.length > 0 && this.random.next() < 0.9) return this.random.pick(recorded)
    return this.claims.length > 0 ? this.random.pick(this.claims.slice(-4)) : this.createClaim()
  }

  private createClaim(countedShare = this.countedShare): Claim {
    const { random } = this
    const isCounted = random.next() < countedShare
    const size = isCounted ? random.pick(['c 1 0', 'c 1 3', 'c 1 3', 'c 2 3', 'c 1 5']) : 'x 1 0'
    const priority = random.next() < 0.1 ? random.pick([-1, 1]) : 0
    const claim: Claim = {
      id: `${random.pick(SESSIONS)}.${this.claims.length}`,
      opcode: !isCounted && random.next() < 0.15 ? 'O' : 'A',
      terms: `${size} ${random.pick(TTLS_MS)} ${priority}`,
      wake: random.pick(['p', 'p', 'p', 'p', 'p', 'c', '-']),
    }
    this.claims.push(claim)
    return claim
  }
}

function encodeClaim({ id, opcode, terms, wake }: Claim, ticket: number | string, queue: string): string {
  return `${opcode} ${id} ${terms} ${ticket} ${queue} ${wake} ${opcode === 'O' ? '[1,"once"]' : '[1]'}`
}
