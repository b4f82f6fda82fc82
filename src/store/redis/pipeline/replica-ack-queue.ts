/**
 * For `minReplicas`: grants and renewals that count only when replicas have them.
 *
 * The command WAIT blocks its connection until the replicas have answered, for all who use it. So only one is under way at a time.
 * Operations that come meanwhile go together in the next call, and everything else on the connection waits for one WAIT at most.
 */

import { StoreFailure } from '../../store.js'
import { slotOf } from '../clients/shared/cluster/cluster-map.js'
import type { ServerQuirks } from '../protocol/server-quirks.js'

export interface ReplicaAck {
  readonly replicas: number
  /** How long the server may wait for them. */
  readonly timeoutMs: number
}

/** How long one WAIT may block a connection. */
const LONGEST_WAIT_MS = 1_000
/** Never 0, which would mean for ever. */
const SHORTEST_WAIT_MS = 5

/**
 * How replicas confirm a claim or a renewal. Undefined: they are not asked. One WAIT takes a sixth of the lease at most, so that a renewal
 * can be tried several times. Its time is the longest one halved again and again, so that leases of similar length can be confirmed
 * together.
 */
export function getReplicaAck(minReplicas: number | undefined, ttlMs: number): ReplicaAck | undefined {
  if (minReplicas === undefined || minReplicas === 0) return undefined
  let withinMs = LONGEST_WAIT_MS
  // A renewal for 1 ms only asks whether the lock is still held.
  if (ttlMs > 1) while (withinMs > ttlMs / 6 && withinMs > SHORTEST_WAIT_MS) withinMs = Math.ceil(withinMs / 2)
  return { replicas: minReplicas, timeoutMs: Math.max(SHORTEST_WAIT_MS, withinMs) }
}

/** @throws StoreFailure too few replicas answered */
export function checkReplicaAck(
  { replicas, timeoutMs: withinMs }: ReplicaAck,
  answered: number | undefined,
  kind: 'grant' | 'renewal',
): void {
  const had = answered || 0
  if (had >= replicas) return
  const count = `only ${had} of the ${replicas} replicas that minReplicas asks for had the ${kind} within ${withinMs} ms`
  // A grant is given back and not tried again. A renewal is tried again until the lease ends.
  throw kind === 'grant' ? new StoreFailure('refused', `${count}; it was given back`) : new StoreFailure('unreachable', count)
}

/** An operation that waits to be sent. */
interface QueuedOperation {
  readonly key: string
  readonly startedAtMs: number
  readonly replicaAck: ReplicaAck | undefined
}

/** How many calls may be under way on a Cluster, where each is for one name, and names are on several nodes. */
const MOST_ON_CLUSTER = 4

/** Operations that replicas must confirm: those that wait to be sent, and those that are under way. */
export class ReplicaAckQueue<T extends QueuedOperation> {
  private waiting: T[] = []
  private underWay: { operations: readonly T[]; withinMs: number }[] = []
  /** The slots whose server has answered such a call on this connection, and so has the script. Without a Cluster: 0 stands for all keys. */
  private readonly answeredSlots = new Set<number>()

  constructor(
    private readonly batchLimit: number,
    private readonly isCluster: boolean,
  ) {}

  get size(): number {
    return this.waiting.length
  }

  get first(): T | undefined {
    return this.waiting[0]
  }

  /** How long the calls under way may block a connection, in all. */
  get inFlightTimeoutMs(): number {
    let sumMs = 0
    for (const { withinMs } of this.underWay) sumMs += withinMs
    return sumMs
  }

  /** Whether an operation belongs here: it must be confirmed, or must not overtake an earlier one for the same name. */
  accepts({ key, replicaAck: confirmation }: T): boolean {
    return confirmation !== undefined || (this.waiting.length > 0 && hasKey(this.waiting, key))
  }

  add(operation: T): void {
    this.waiting.push(operation)
  }

  /**
   * Takes the next call: the oldest operation, and all others with the same waiting time. Undefined: nothing can be sent now. It is under
   * way until `done`.
   */
  takeBatch(): { operations: readonly T[]; replicaAck: ReplicaAck } | undefined {
    const first =
      this.underWay.length < (this.isCluster ? MOST_ON_CLUSTER : 1) ? this.waiting.find((one) => !this.isUnderWay(one)) : undefined
    if (first === undefined) return undefined
    const withinMs = this.waiting.find(({ replicaAck: confirmation, key }) => confirmation && this.fits(key, first))?.replicaAck?.timeoutMs
    const operations: T[] = []
    const later: T[] = []
    for (const one of this.waiting) {
      const together = one.replicaAck === undefined ? !hasKey(later, one.key) : one.replicaAck.timeoutMs === withinMs
      const mayJoin = together && this.fits(one.key, first) && operations.length < this.batchLimit
      if (mayJoin) operations.push(one)
      else later.push(one)
    }
    this.waiting = later
    const confirmation = { replicas: Math.max(...operations.map(replicasOf)), timeoutMs: withinMs ?? SHORTEST_WAIT_MS }
    this.underWay.push({ operations, withinMs: confirmation.timeoutMs })
    return { operations, replicaAck: confirmation }
  }

  /**
   * The demands that a call has to meet. It has the script's full text until the server certainly knows it. Otherwise the server could
   * refuse the call, which would then be repeated behind its own WAIT, and not be confirmed.
   */
  getQuirksFor([first]: readonly T[], demands: ServerQuirks): ServerQuirks {
    return first !== undefined && this.answeredSlots.has(this.slotOf(first)) ? demands : { ...demands, sendFullScript: true }
  }

  markScriptLoaded([first]: readonly T[]): void {
    if (first !== undefined) this.answeredSlots.add(this.slotOf(first))
  }

  /** The connection is lost, and the next one may lead to another server. Removes and returns what was not sent yet. */
  onDisconnect(): T[] {
    this.answeredSlots.clear()
    return this.drop()
  }

  /** A call was answered, or given up. */
  completeBatch(operations: readonly T[]): void {
    this.underWay = this.underWay.filter((call) => call.operations !== operations)
  }

  /** Removes and returns the operations that were made until `untilMs` and not sent yet. Default: all. */
  drop(untilMs = Number.POSITIVE_INFINITY): T[] {
    const dropped = this.waiting.filter(({ startedAtMs: madeAtMs }) => madeAtMs <= untilMs)
    this.waiting = this.waiting.filter(({ startedAtMs: madeAtMs }) => madeAtMs > untilMs)
    return dropped
  }

  private slotOf({ key }: T): number {
    return this.isCluster ? slotOf(key) : 0
  }

  private fits(key: string, first: T): boolean {
    return !this.isCluster || key === first.key
  }

  private isUnderWay({ key }: T): boolean {
    return this.underWay.some(({ operations }) => hasKey(operations, key))
  }
}

function hasKey(among: readonly QueuedOperation[], key: string): boolean {
  return among.some((one) => one.key === key)
}

function replicasOf({ replicaAck: confirmation }: QueuedOperation): number {
  return confirmation?.replicas ?? 0
}
