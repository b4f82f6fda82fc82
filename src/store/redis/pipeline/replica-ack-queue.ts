/**
 * Implements `minReplicas`: a grant or renewal counts only once enough replicas have acknowledged it.
 *
 * WAIT blocks its connection for all users until the replicas respond, so only one is in flight at a time. Operations submitted meanwhile
 * are batched into the next call, and any other request on the connection is delayed by at most one WAIT.
 */

import { StoreFailure } from '../../store.js'
import { slotOf } from '../clients/shared/cluster/cluster-map.js'
import type { ServerQuirks } from '../protocol/server-quirks.js'

export interface ReplicaAck {
  readonly replicas: number
  /** The timeout argument of WAIT. */
  readonly timeoutMs: number
}

/** How long one WAIT may block a connection. */
const MAX_WAIT_MS = 1_000
/** Never 0, which would block forever. */
export const MIN_WAIT_MS = 5

/**
 * Returns the WAIT arguments for a claim or renewal, or undefined if no replicas are required. The timeout is at most a sixth of the lease,
 * so that a renewal can be retried several times. It is the maximum halved repeatedly, so that leases of similar duration can share a WAIT.
 */
export function getReplicaAck(minReplicas: number | undefined, ttlMs: number): ReplicaAck | undefined {
  if (minReplicas === undefined || minReplicas === 0) return undefined
  let timeoutMs = MAX_WAIT_MS
  // A renewal for 1 ms only checks whether the lock is still held.
  if (ttlMs > 1) while (timeoutMs > ttlMs / 6 && timeoutMs > MIN_WAIT_MS) timeoutMs = Math.ceil(timeoutMs / 2)
  return { replicas: minReplicas, timeoutMs: Math.max(MIN_WAIT_MS, timeoutMs) }
}

/** @throws StoreFailure if too few replicas acknowledged the write */
export function checkReplicaAck({ replicas, timeoutMs }: ReplicaAck, ackedReplicas: number | undefined, kind: 'lock' | 'renewal'): void {
  const ackCount = ackedReplicas || 0
  if (ackCount >= replicas) return
  const message = `only ${ackCount} of the ${replicas} replicas required by minReplicas acknowledged the ${kind} within ${timeoutMs} ms`
  // A grant is released and not retried. A renewal is retried until the lease expires.
  throw kind === 'lock' ? new StoreFailure('refused', `${message}, so it was released`) : new StoreFailure('unreachable', message)
}

interface QueuedOperation {
  readonly key: string
  readonly startedAtMs: number
  readonly replicaAck?: ReplicaAck | undefined
}

/** The limit on a Cluster, where each call is for one lock and locks are spread over several nodes. */
const MAX_CLUSTER_IN_FLIGHT = 4

/** The queued and in-flight operations that replicas must acknowledge. */
export class ReplicaAckQueue<T extends QueuedOperation> {
  private waiting: T[] = []
  private inFlight: { operations: readonly T[]; timeoutMs: number }[] = []
  /** The slots whose node has replied to such a call on this connection, and so has cached the script. Without a Cluster, only slot 0. */
  private readonly scriptLoadedSlots = new Set<number>()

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

  /** The total time for which the calls in flight may block a connection. */
  get inFlightTimeoutMs(): number {
    let sumMs = 0
    for (const { timeoutMs } of this.inFlight) sumMs += timeoutMs
    return sumMs
  }

  /** Whether an operation belongs in this queue: it needs acknowledgment, or must not overtake a queued operation on the same lock. */
  accepts({ key, replicaAck }: T): boolean {
    return replicaAck !== undefined || (this.waiting.length > 0 && hasKey(this.waiting, key))
  }

  add(operation: T): void {
    this.waiting.push(operation)
  }

  /**
   * Takes the oldest operation and all others with its WAIT timeout, if they can be sent now. They are in flight until `completeBatch`.
   *
   * @param canMixNames whether the operations of several locks may share a call
   */
  takeBatch(canMixNames = !this.isCluster): { operations: readonly T[]; replicaAck: ReplicaAck } | undefined {
    if (this.inFlight.length >= (this.isCluster ? MAX_CLUSTER_IN_FLIGHT : 1)) return undefined
    const first = this.waiting.find((operation) => !this.isKeyInFlight(operation))
    if (first === undefined) return undefined
    const canShareCall = (key: string): boolean => canMixNames || key === first.key
    const timeoutMs = this.waiting.find(({ replicaAck, key }) => replicaAck && canShareCall(key))?.replicaAck?.timeoutMs
    const operations: T[] = []
    const remaining: T[] = []
    for (const operation of this.waiting) {
      const isCompatible =
        operation.replicaAck === undefined ? !hasKey(remaining, operation.key) : operation.replicaAck.timeoutMs === timeoutMs
      const mayJoin = isCompatible && canShareCall(operation.key) && operations.length < this.batchLimit
      if (mayJoin) operations.push(operation)
      else remaining.push(operation)
    }
    this.waiting = remaining
    const replicas = Math.max(...operations.map((operation) => operation.replicaAck?.replicas ?? 0))
    const replicaAck = { replicas, timeoutMs: timeoutMs ?? MIN_WAIT_MS }
    this.inFlight.push({ operations, timeoutMs: replicaAck.timeoutMs })
    return { operations, replicaAck }
  }

  /**
   * Returns the quirks for a batch. The script's source is sent until the server is known to have cached it. Otherwise the call could fail
   * with NOSCRIPT and have to be repeated, with another WAIT.
   */
  getQuirksFor([first]: readonly T[], quirks: ServerQuirks): ServerQuirks {
    return first !== undefined && this.scriptLoadedSlots.has(this.getSlot(first)) ? quirks : { ...quirks, sendFullScript: true }
  }

  markScriptLoaded([first]: readonly T[]): void {
    if (first !== undefined) this.scriptLoadedSlots.add(this.getSlot(first))
  }

  /** Removes and returns the unsent operations. The next connection may reach another server, which may not have the script. */
  onDisconnect(): T[] {
    this.scriptLoadedSlots.clear()
    return this.drop()
  }

  /** Called when a batch has been answered or has failed. */
  completeBatch(operations: readonly T[]): void {
    this.inFlight = this.inFlight.filter((call) => call.operations !== operations)
  }

  /** Removes and returns the unsent operations that started at or before `untilMs`. Default: all. */
  drop(untilMs = Number.POSITIVE_INFINITY): T[] {
    const dropped = this.waiting.filter(({ startedAtMs }) => startedAtMs <= untilMs)
    this.waiting = this.waiting.filter(({ startedAtMs }) => startedAtMs > untilMs)
    return dropped
  }

  private getSlot({ key }: T): number {
    return this.isCluster ? slotOf(key) : 0
  }

  private isKeyInFlight({ key }: T): boolean {
    return this.inFlight.some(({ operations }) => hasKey(operations, key))
  }
}

function hasKey(operations: readonly QueuedOperation[], key: string): boolean {
  return operations.some((operation) => operation.key === key)
}
