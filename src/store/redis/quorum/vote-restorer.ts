/**
 * Restores a held lock on a node that lacks it, for example after a restart, so that the lock survives the failure of another node.
 *
 * Waiters pass the free vote of that node among themselves, so a single attempt would find it taken. The holder joins the head of the
 * node's queue instead, and gets the vote when a waiter yields it. It polls, because the id of a restored lock notifies another process.
 */

import { backoff } from '../../../util/async/backoff.js'
import { sleep, waitAtMost } from '../../../util/async/timeout.js'
import { BoundedMap } from '../../../util/collections/bounded-map.js'
import { withProcessAlive } from '../../../util/process/keep-alive.js'
import type { Clock } from '../../../util/time/clock.js'
import type { HolderRecord, HolderUpdate } from '../../store.js'
import type { HybridClock } from './hybrid-clock.js'
import type { QuorumNode } from './quorum-node.js'

/** Above the priority of any request. */
const HEAD_OF_QUEUE = { queue: true, priority: 1_000_001, ticket: 1 }
/** The next renewal starts again. */
const MAX_POLLS = 12
const getPollDelayMs = backoff({ baseMs: 20, maxMs: 500, jitter: [0.5, 1] })
const MAX_TRACKED = 100_000

export interface RenewedLock {
  readonly name: string
  readonly id: string
  readonly ttlMs: number
  readonly holder?: HolderUpdate | undefined
  /** No second renewal may follow, so the first miss restores the vote. */
  readonly isOnlyRenewal?: boolean
}

export class VoteRestorer {
  /** By `<node label> <id>`. */
  private readonly states = new BoundedMap<string, 'missed' | 'restoring'>(MAX_TRACKED)
  /** The work that {@link drain} waits for. */
  private readonly pending = new Set<Promise<unknown>>()

  constructor(
    private readonly clock: Clock,
    private readonly hybridClock: HybridClock,
    /** Removes the lock's grant or queue entry from a node. */
    private readonly cancel: (node: QuorumNode, lock: RenewedLock) => void,
  ) {}

  track<T>(work: Promise<T>): Promise<T> {
    const settled: Promise<unknown> = Promise.allSettled([work]).then(() => this.pending.delete(settled))
    this.pending.add(settled)
    return work
  }

  /** Waits until the tracked work is done, but at most `limitMs`. Returns undefined if there is none. */
  drain(limitMs: number): Promise<void> | undefined {
    const settle = async () => {
      while (this.pending.size > 0) await Promise.all(this.pending)
    }
    return this.pending.size === 0 ? undefined : withProcessAlive(() => waitAtMost(limitMs, this.clock, settle(), 0))
  }

  onHeld(node: QuorumNode, id: string): void {
    if (this.states.size > 0) this.states.delete(`${node.label} ${id}`)
  }

  /** Called when a majority has renewed the lock, but `node` does not have it. @param witness a node of that majority */
  onMissing(node: QuorumNode, witness: QuorumNode, lock: RenewedLock): void {
    const key = `${node.label} ${lock.id}`
    const state = this.states.get(key) ?? (lock.isOnlyRenewal ? 'missed' : undefined)
    // Wait for a second consecutive miss: another process may have restored the lock and may be releasing it right now.
    this.states.set(key, state === undefined ? 'missed' : 'restoring')
    if (state !== 'missed') return
    const restoring = this.restore(node, witness, lock)
    void (lock.isOnlyRenewal ? this.track(restoring) : restoring)
      // A request that failed may still arrive. Its vote then lasts for one lease, and counts for nothing without a majority.
      .catch(() => undefined)
      .then(() => this.states.get(key) && this.states.set(key, 'missed'))
  }

  private async restore(node: QuorumNode, witness: QuorumNode, lock: RenewedLock): Promise<void> {
    let holder = await this.findHolder(witness, lock)
    for (let polls = 0; holder !== undefined && polls < MAX_POLLS; polls++) {
      const { mode, permits, limit, info, expiresInMs } = holder
      const { name, id } = lock
      const request = { name, id, ttlMs: Math.max(lock.ttlMs, Math.floor(expiresInMs)), mode, permits, limit, info, ...HEAD_OF_QUEUE }
      // A token is derived from the proposed time. With another token, `restore()` could take that of this vote for the lock's.
      const { status } = await node.request(lock.holder?.fencingToken ?? holder.fencingToken, (store) =>
        store.acquireWithoutNotification(request),
      )
      if (status === 'waiting') await sleep(this.clock, getPollDelayMs(polls))
      holder = await this.findHolder(witness, lock)
      // The lock was released or lost meanwhile.
      if (holder === undefined) this.cancel(node, lock)
      if (status !== 'waiting') return
    }
  }

  private async findHolder(witness: QuorumNode, { name, id }: RenewedLock): Promise<HolderRecord | undefined> {
    const { held } = await witness.request(this.hybridClock.next(), (store) => store.query({ name, holdersOnly: true }))
    return held.find((holder) => holder.id === id)
  }
}
