/** Asks all servers of a quorum the same question, and decides by a majority of the answers. */

import { majoritySize } from '../../../util/majority.js'
import type { Clock, Timer } from '../../../util/time/clock.js'
import { StoreFailure } from '../../store.js'

/** The answers and failures so far, in the order of the servers. */
export class QuorumReplies<T> {
  readonly values: (T | undefined)[]
  readonly failures: (StoreFailure | undefined)[]
  pendingCount: number

  constructor(readonly nodeCount: number) {
    this.values = new Array(nodeCount)
    this.failures = new Array(nodeCount)
    this.pendingCount = nodeCount
  }

  recordReply(index: number, value: T): void {
    this.values[index] = value
    this.pendingCount -= 1
  }

  recordFailure(index: number, failure: StoreFailure): void {
    this.failures[index] = failure
    this.pendingCount -= 1
  }

  /** How many answers fulfil a condition. Default: all answers. */
  countReplies(matters: (value: T) => boolean = () => true): number {
    return this.values.filter((value) => value !== undefined && matters(value)).length
  }

  get replyCount(): number {
    return this.nodeCount - this.pendingCount - this.failureCount
  }

  get failureCount(): number {
    return this.failures.filter((failure) => failure !== undefined).length
  }
}

/** How long to wait for the other servers after the decision. */
export interface GracePeriod {
  readonly clock: Clock
  readonly graceMs: number
}

/**
 * Asks all servers at once. Resolves as soon as `decide` returns a result for the answers so far. Later answers are ignored.
 *
 * @param grace gives the others some time to answer too. Default: none
 * @throws StoreFailure no majority has answered, or there was no result. It names every server that has failed
 */
export function pollQuorum<V extends { readonly label: string }, T, R>(
  voters: readonly V[],
  ask: (voter: V, index: number) => Promise<T>,
  decide: (returns: QuorumReplies<T>) => R | undefined,
  grace?: GracePeriod,
): Promise<R> {
  return new Promise((resolve, reject) => {
    const returns = new QuorumReplies<T>(voters.length)
    let timer: Timer | undefined
    const look = () => {
      const result = decide(returns)
      if (result !== undefined) {
        if (grace === undefined || returns.pendingCount === 0) {
          timer?.cancel()
          return resolve(result)
        }
        timer ??= grace.clock.after(grace.graceMs, () => resolve(decide(returns) ?? result))
        return
      }
      if (returns.pendingCount === 0 || voters.length - returns.failureCount < majoritySize(voters.length))
        reject(noMajorityFailure(voters, returns))
    }
    for (const [index, voter] of voters.entries()) {
      ask(voter, index).then(
        (value) => {
          returns.recordReply(index, value)
          look()
        },
        (error) => {
          returns.recordFailure(index, asStoreFailure(error))
          look()
        },
      )
    }
  })
}

/** The failure if no majority has answered, with the reason of each server. */
export function noMajorityFailure(voters: readonly { readonly label: string }[], returns: QuorumReplies<unknown>): StoreFailure {
  const reasons = voters.flatMap(({ label: describe }, index) => {
    if (returns.values[index] !== undefined) return []
    const text = returns.failures[index]?.message ?? 'no answer'
    return [text.startsWith(`${describe}: `) ? text : `${describe}: ${text}`]
  })
  const needed = majoritySize(voters.length)
  const failures = returns.failures.filter((failure) => failure !== undefined)
  // Asking again does not help if so many servers refuse for good that the rest is no majority.
  const kinds = (['conflict', 'refused'] as const).filter(
    (kind) => voters.length - failures.filter((failure) => failure.kind === kind).length < needed,
  )
  const message = `fewer than ${needed} of ${voters.length} servers answered: ${reasons.join('; ')}`
  return new StoreFailure(kinds[0] ?? 'unreachable', message, failures[0])
}

export function asStoreFailure(error: unknown): StoreFailure {
  return error instanceof StoreFailure ? error : new StoreFailure('unreachable', String(error), error)
}
