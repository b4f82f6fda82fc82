/**
 * Copies a held lock from the majority to one node.
 *
 * Waiters pass the free vote of that node among themselves, so a single attempt would find it taken. The holder joins the head of the
 * node's queue instead, and gets the vote when a waiter yields it. It polls, because the id of a restored lock notifies another process.
 */

import { backoff } from '../../../util/async/backoff.js'
import { coalesce } from '../../../util/async/coalesce.js'
import { sleep } from '../../../util/async/timeout.js'
import type { Clock } from '../../../util/time/clock.js'
import { type ClaimReply, type HolderRecord, type RenewReply, type StoreSnapshot, VERIFY_TTL_MS } from '../../store.js'
import type { QuorumAttempt } from './quorum-acquirer.js'
import type { QuorumNode } from './quorum-node.js'

/** Leases that end within this time of each other count as equal. */
export const LEASE_TOLERANCE_MS = 1_000

/** Above the priority of any request. */
const HEAD_OF_QUEUE = { queue: true, priority: 1_000_001, ticket: 1 }
/** The next renewal or verification starts again. */
const MAX_POLLS = 12
const getPollDelayMs = backoff({ baseMs: 20, maxMs: 500, jitter: [0.5, 1] })
const MAX_QUERIES_IN_FLIGHT = 500

export interface VotedLock {
  readonly name: string
  readonly id: string
  /** Undefined if another locksmith has acquired the lock. */
  readonly attempt: QuorumAttempt | undefined
  /** No further request may follow, so the first miss restores the vote, and `close()` waits for that. */
  readonly isLastChance: boolean
  /** The next verification follows within seconds, so a vote that is taken is not polled for. */
  readonly isVerification: boolean
}

export interface MissingVote {
  readonly index: number
  readonly lock: VotedLock
  /** When the lease ends on a majority. A renewal can raise it during the copy. */
  untilMs: number
}

export interface CopierContext {
  readonly nodes: readonly QuorumNode[]
  readonly clock: Clock
  queryHolders(name: string): Promise<StoreSnapshot>
  /** Removes the lock's grant or queue entry from the node. */
  cancel(vote: MissingVote): void
}

export class VoteCopier {
  /** A query lists all readers of a name, so they share it. */
  private readonly queryHolders = coalesce(async (names: readonly string[]) => {
    const queries = new Map([...new Set(names)].map((name) => [name, this.context.queryHolders(name)]))
    await Promise.allSettled(queries.values())
    return names.map((name) => queries.get(name) as Promise<StoreSnapshot>)
  }, MAX_QUERIES_IN_FLIGHT)

  constructor(private readonly context: CopierContext) {}

  async copy(vote: MissingVote, isWanted: () => boolean): Promise<void> {
    const { clock, cancel } = this.context
    const { lock } = vote
    const isOwn = ({ id }: HolderRecord) => id === lock.id
    let holder = (await this.queryHolders(lock.name)).held.find(isOwn)
    for (let polls = 0; holder !== undefined && polls < MAX_POLLS && isWanted(); polls++) {
      const { fencingToken, info, expiresInMs } = holder
      const untilMs = Math.max(vote.untilMs, clock.now() + expiresInMs)
      vote.untilMs = untilMs
      const shouldPoll = (await this.write(vote, holder)).status === 'waiting' && !lock.isVerification
      if (shouldPoll) await sleep(clock, getPollDelayMs(polls))
      if (!isWanted()) return
      const { held, uncertain } = await this.queryHolders(lock.name)
      holder = held.find(isOwn)
      // The lock was released or lost meanwhile.
      if (holder === undefined && !uncertain?.some(isOwn)) cancel(vote)
      // A renewal may have overtaken the copy.
      const isCurrent = holder?.fencingToken === fencingToken && holder.info === info && vote.untilMs <= untilMs + LEASE_TOLERANCE_MS
      if (isCurrent && !shouldPoll) return
    }
  }

  private async write({ index, lock, untilMs }: MissingVote, holder: HolderRecord): Promise<ClaimReply> {
    const { name, id, attempt } = lock
    const { mode, permits, limit, info } = holder
    const ttlMs = Math.max(1, Math.floor(untilMs - this.context.clock.now()))
    // A late yield takes back a vote with at most its token. Only the acquiring locksmith knows that token, so no other one lowers a
    // reader's. The token of an exclusive vote can only rise.
    const safeToken = attempt?.tally.getSafeToken(index) ?? 0
    const fencingToken = Math.max(holder.fencingToken, safeToken)
    const canSetToken = attempt !== undefined || mode === 'exclusive'
    const node = this.context.nodes[index] as QuorumNode
    const [reply, renewed] = await node.request(fencingToken, (store) =>
      Promise.all([
        store.acquireWithoutNotification({ name, id, ttlMs, mode, permits, limit, info, ...HEAD_OF_QUEUE }),
        // `restore()` could take an outdated token or info for the lock's.
        canSetToken && store.renew(name, id, VERIFY_TTL_MS, { fencingToken, info }),
      ]),
    )
    // The node refuses a token that it may have given to another reader. This one is in the vote's reserved range.
    if (renewed && hasTokenBelow(renewed, safeToken))
      await node.request(fencingToken, (store) => store.renew(name, id, VERIFY_TTL_MS, { fencingToken: safeToken, info }))
    return reply
  }
}

export function hasTokenBelow(reply: RenewReply, token: number): boolean {
  return reply.status === 'held' && (reply.fencingToken ?? token) < token
}
