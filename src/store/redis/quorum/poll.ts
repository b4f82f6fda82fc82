/** Asks all servers of a quorum the same question, and decides by a majority of the answers. */

import type { Clock, Timer } from '../../../util/clock.js'
import { majorityOf } from '../../../util/majority.js'
import { StoreFailure } from '../../store.js'

/** The answers and failures so far, in the order of the servers. */
export class Returns<T> {
  readonly values: (T | undefined)[]
  readonly failures: (StoreFailure | undefined)[]
  open: number

  constructor(readonly count: number) {
    this.values = new Array(count)
    this.failures = new Array(count)
    this.open = count
  }

  answer(index: number, value: T): void {
    this.values[index] = value
    this.open -= 1
  }

  fail(index: number, failure: StoreFailure): void {
    this.failures[index] = failure
    this.open -= 1
  }

  /** How many answers fulfil a condition. Default: all answers. */
  number(matters: (value: T) => boolean = () => true): number {
    return this.values.filter((value) => value !== undefined && matters(value)).length
  }

  get answered(): number {
    return this.count - this.open - this.failed
  }

  get failed(): number {
    return this.failures.filter((failure) => failure !== undefined).length
  }
}

/** How long to wait for the other servers after the decision. */
export interface Grace {
  readonly clock: Clock
  readonly graceMs: number
}

/**
 * Asks all servers at once. Resolves as soon as `decide` returns a result for the answers so far. Later answers are ignored.
 *
 * @param grace gives the others some time to answer too. Default: none
 * @throws StoreFailure no majority has answered, or there was no result. It names every server that has failed
 */
export function poll<V extends { readonly describe: string }, T, R>(
  voters: readonly V[],
  ask: (voter: V, index: number) => Promise<T>,
  decide: (returns: Returns<T>) => R | undefined,
  grace?: Grace,
): Promise<R> {
  return new Promise((resolve, reject) => {
    const returns = new Returns<T>(voters.length)
    let timer: Timer | undefined
    const look = () => {
      const result = decide(returns)
      if (result !== undefined) {
        if (grace === undefined || returns.open === 0) {
          timer?.cancel()
          return resolve(result)
        }
        timer ??= grace.clock.after(grace.graceMs, () => resolve(decide(returns) ?? result))
        return
      }
      if (returns.open === 0 || voters.length - returns.failed < majorityOf(voters.length)) reject(noMajority(voters, returns))
    }
    for (const [index, voter] of voters.entries()) {
      ask(voter, index).then(
        (value) => {
          returns.answer(index, value)
          look()
        },
        (error) => {
          returns.fail(index, toFailure(error))
          look()
        },
      )
    }
  })
}

/** The failure if no majority has answered, with the reason of each server. */
export function noMajority(voters: readonly { readonly describe: string }[], returns: Returns<unknown>): StoreFailure {
  const reasons = voters.flatMap(({ describe }, index) => {
    if (returns.values[index] !== undefined) return []
    const text = returns.failures[index]?.message ?? 'no answer'
    return [text.startsWith(`${describe}: `) ? text : `${describe}: ${text}`]
  })
  const needed = majorityOf(voters.length)
  const failures = returns.failures.filter((failure) => failure !== undefined)
  // Asking again does not help if so many servers refuse for good that the rest is no majority.
  const kinds = (['conflict', 'refused'] as const).filter(
    (kind) => voters.length - failures.filter((failure) => failure.kind === kind).length < needed,
  )
  const message = `fewer than ${needed} of ${voters.length} servers answered: ${reasons.join('; ')}`
  return new StoreFailure(kinds[0] ?? 'unreachable', message, failures[0])
}

export function toFailure(error: unknown): StoreFailure {
  return error instanceof StoreFailure ? error : new StoreFailure('unreachable', String(error), error)
}
