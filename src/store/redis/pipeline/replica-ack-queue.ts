/**
 * Implements `minReplicas`: a grant or renewal counts only once enough replicas have acknowledged it.
 *
 * WAIT blocks its connection for all users until the replicas respond, so only one is in flight at a time. Operations submitted meanwhile
 * are batched into the next call, and any other request on the connection is delayed by at most one WAIT. If they do not
 * fit into one call, those of holders go first.
 */

import { HoldersFirstQueue } from '../../../util/collections/holders-first-queue.js'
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
  readonly isHolder?: boolean | undefined
  readonly replicaAck?: ReplicaAck | undefined
}

/** The limit on a Cluster, where each call is for one lock and locks are spread over several nodes. */
const MAX_CLUSTER_IN_FLIGHT = 4

/** The queued and in-flight operations that replicas must acknowledge. */
export class ReplicaAckQueue<T extends QueuedOperation> {
  /** The operations whose turn has come. They need one call for each WAIT timeout among them. */
  private round: T[] = []
  private readonly waiting = new HoldersFirstQueue<T>()
  private inFlight: { operations: readonly T[]; timeoutMs: number }[] = []
  /** The slots whose node has replied to such a call on this connection, and so has cached the script. Without a Cluster, only slot 0. */
  private readonly scriptLoadedSlots = new Set<number>()

  constructor(
    private readonly batchLimit: number,
    private readonly isCluster: boolean,
  ) {}

  get size(): number {
    return this.round.length + this.waiting.size
  }

  findOldest(): T | undefined {
    let oldest: T | undefined
    for (const operation of [...this.round, ...this.waiting]) {
      if (oldest === undefined || operation.startedAtMs < oldest.startedAtMs) oldest = operation
    }
    return oldest
  }

  /** The total time for which the calls in flight may block a connection. */
  get inFlightTimeoutMs(): number {
    let sumMs = 0
    for (const { timeoutMs } of this.inFlight) sumMs += timeoutMs
    return sumMs
  }

  /** Whether an operation belongs in this queue: it needs acknowledgment, or must not overtake a queued operation on the same lock. */
  accepts({ key, replicaAck }: T): boolean {
    return replicaAck !== undefined || (this.size > 0 && (this.waiting.has(key) || hasKey(this.round, key)))
  }

  /** @param canMixNames whether the operations of several locks may share a WAIT */
  add(operation: T, canMixNames: boolean): void {
    const fitsRound = canMixNames && this.waiting.size === 0 && this.round.length < this.batchLimit
    if (fitsRound) {
      this.round.push(operation)
    } else {
      this.waiting.add(operation.key, operation, operation.isHolder === true)
    }
  }

  /** Takes the next operation and the others with its WAIT timeout, if they can be sent now. They are in flight until `completeBatch`. */
  takeBatch(canMixNames: boolean): { operations: readonly T[]; replicaAck: ReplicaAck } | undefined {
    if (this.inFlight.length >= (this.isCluster ? MAX_CLUSTER_IN_FLIGHT : 1)) return undefined
    this.fillRound(canMixNames)
    const first = this.round.find(({ key }) => !this.isKeyInFlight(key))
    if (first === undefined) return undefined

    const operations = selectForOneWait(canMixNames ? this.round : this.round.filter(({ key }) => key === first.key))
    const selected = new Set(operations)
    this.round = this.round.filter((operation) => !selected.has(operation))

    const replicas = Math.max(...operations.map(({ replicaAck }) => replicaAck?.replicas ?? 0))
    const timeoutMs = Math.max(...operations.map(({ replicaAck }) => replicaAck?.timeoutMs ?? MIN_WAIT_MS))
    this.inFlight.push({ operations, timeoutMs })
    return { operations, replicaAck: { replicas, timeoutMs } }
  }

  /** Called if the operations of `takeBatch` are sent in several calls with one WAIT. Each call is in flight until its `completeBatch`. */
  splitBatch(operations: readonly T[], calls: readonly (readonly T[])[], { timeoutMs }: ReplicaAck): void {
    this.completeBatch(operations)
    for (const call of calls) this.inFlight.push({ operations: call, timeoutMs: call === calls.at(-1) ? timeoutMs : 0 })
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
    const isDue = ({ startedAtMs }: T): boolean => startedAtMs <= untilMs
    const dropped = [...this.round.filter(isDue), ...this.waiting.removeWhile(isDue)]
    this.round = this.round.filter((operation) => !isDue(operation))
    return dropped
  }

  /** Admits only what one call can take, because a holder that arrives later cannot overtake the round. */
  private fillRound(canMixNames: boolean): void {
    if (canMixNames) {
      this.round = this.round.concat(this.waiting.take(this.batchLimit - this.round.length))
      return
    }

    const isReady = (key: string): boolean => !this.isKeyInFlight(key)
    if (this.round.some(({ key }) => isReady(key))) return
    this.round = this.round.concat(this.waiting.takeOneKey(this.batchLimit, isReady))
  }

  private getSlot({ key }: T): number {
    return this.isCluster ? slotOf(key) : 0
  }

  private isKeyInFlight(key: string): boolean {
    return this.inFlight.some(({ operations }) => hasKey(operations, key))
  }
}

/**
 * Selects the operations that have the first WAIT timeout among `operations`. One that needs no WAIT joins unless it would overtake another
 * on its lock. That of a holder takes the earlier ones on its lock along, whatever their timeouts.
 */
function selectForOneWait<T extends QueuedOperation>(operations: readonly T[]): T[] {
  const timeoutMs = operations.find(({ replicaAck }) => replicaAck !== undefined)?.replicaAck?.timeoutMs
  const lastHolderIndexes = new Map<string, number>()
  for (const [index, { key, isHolder, replicaAck }] of operations.entries()) {
    if (isHolder && replicaAck?.timeoutMs === timeoutMs) lastHolderIndexes.set(key, index)
  }

  const selected: T[] = []
  const delayedKeys = new Set<string>()
  for (const [index, operation] of operations.entries()) {
    const { key, replicaAck } = operation
    const isCompatible = replicaAck === undefined ? !delayedKeys.has(key) : replicaAck.timeoutMs === timeoutMs
    const precedesHolder = index < (lastHolderIndexes.get(key) ?? 0)
    if (isCompatible || precedesHolder) {
      selected.push(operation)
    } else {
      delayedKeys.add(key)
    }
  }
  return selected
}

function hasKey(operations: readonly QueuedOperation[], key: string): boolean {
  return operations.some((operation) => operation.key === key)
}
