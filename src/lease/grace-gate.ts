/**
 * Keeps a lock from getting a second holder after its server has lost the first. Every lock request passes through here, and a grant is
 * withheld unless a check of its server (`server-watch.ts`) shows that no grace period is running. Renewals and releases do not pass here.
 */

import type { Role } from '../options/roles.js'
import { GraceFailure } from '../store/grace-failure.js'
import type { LossMonitor, Pause } from '../store/loss-monitor.js'
import { type ClaimReply, type ClaimRequest, closedFailure, type Grant, type LockStore, StoreFailure } from '../store/store.js'
import { waitAtMost } from '../util/async/timeout.js'
import { withProcessAlive } from '../util/process/keep-alive.js'
import type { Clock } from '../util/time/clock.js'
import type { Warnings } from '../warnings.js'
import { renewGrant } from './renewal.js'
import { ServerWatch } from './server-watch.js'

/** A request waits here for about this long. After that it fails as in an outage, and a claim that can wait repeats it within this time. */
export const MAX_WITHHELD_MS = 2_000
/** Each further confirmation of a grant follows a new doubt, such as a reconnect. */
const MAX_CONFIRMATIONS = 5

/** What decides whether a request is exempt from a pause. */
type GatedClaim = Pick<ClaimRequest, 'name' | 'ttlMs' | 'minReplicas'>

/** The sender of a request. Once it is closed, it has canceled the request, and would not release a grant that a later one obtains. */
interface Sender {
  readonly isClosed: boolean
}

type OnReply = (reply: ClaimReply) => void
type OnFailure = (error: unknown) => void

export interface GateHost {
  holdsLocks(isOnServer: (name: string) => boolean): boolean
  /** See `WatchHost.verifyLocks()`. */
  verifyLocks(isOnServer: (name: string) => boolean): Promise<boolean>
  /** Requests that have failed here may now succeed. */
  onOpened(): void
}

export class GraceGate {
  private readonly monitor: LossMonitor | undefined
  private readonly watches = new Map<string, ServerWatch>()
  /** The servers whose pause has failed a request, and has been reported. */
  private readonly reported = new Set<ServerWatch>()
  /** By name, the grants that wait for a check or are confirmed after one, and the arrival of the first. */
  private readonly withheld = new Map<string, { count: number; readonly sinceMs: number }>()
  private doubtCount = 0
  private unwatch: (() => void) | undefined
  private isStopped = false

  constructor(
    private readonly store: LockStore,
    private readonly clock: Clock,
    private readonly warnings: Warnings,
    private readonly graceMs: number,
    private readonly host: GateHost,
  ) {
    this.monitor = graceMs > 0 ? store.lossMonitor : undefined
  }

  /**
   * Like `LockStore.acquire()`, but fails with a {@link GraceFailure} during a grace period. It takes callbacks, because a promise of its own
   * would add 3% to the CPU time of a cycle.
   */
  acquire(request: ClaimRequest, role: Role | undefined, sender: Sender, onReply: OnReply, onFailure: OnFailure): void {
    if (this.monitor === undefined) return void this.store.acquire(request).then(onReply, onFailure)

    const watch = this.watch(request.name)
    // A cached result needs no grant, and a waiter keeps its place in the queue only by polling.
    const needsReply = request.acceptCachedResult === true || request.ticket > 0
    const pause = needsReply ? undefined : getBlockingPause(watch, request, role)
    // After a flush, the wait is usually too short to be worth another round trip.
    if (watch === undefined || pause === undefined || pause.cause === 'flush') return this.send(request, role, sender, onReply, onFailure)
    this.whenOpen(watch, request, role)
      .then(() => this.send(request, role, sender, onReply, onFailure))
      .catch(onFailure)
  }

  /** Keeps checking the server of a lock while it is held. A restored lock has had no request. */
  watch(name: string): ServerWatch | undefined {
    const server = this.monitor?.getServer(name)
    if (server === undefined) return undefined
    const watch = this.watches.get(server) ?? this.addWatch(server)
    watch?.use()
    return watch
  }

  /** Rejects if a holder that the store lists may be a withheld grant. One from before the loss is an ordinary holder. */
  async assertUsable(claim: GatedClaim, ageMs: number): Promise<void> {
    let checked: ServerWatch | undefined
    // On a Cluster, the first check may find the lock's shard.
    for (let watch = this.watch(claim.name); watch !== undefined && watch !== checked; watch = this.watch(claim.name)) {
      await this.whenOpen(watch, { ...claim, queue: false }, { grace: 'none' })
      checked = watch
    }
    const pause = getBlockingPause(checked, claim, undefined)
    // A request can reach the new server shortly before the check that begins the pause.
    if (pause !== undefined && ageMs < pause.elapsedMs + (pause.earlierMs ?? 0) + MAX_WITHHELD_MS) throw new GraceFailure(pause)
  }

  allowsHandoff(name: string): boolean {
    return this.findWatch(name)?.allowsHandoff !== false
  }

  /** Whether a grant that has arrived in a notification may be used. */
  allowsPushedGrant(claim: GatedClaim, role: Role | undefined): boolean {
    const watch = this.findWatch(claim.name)
    return watch === undefined || isOpen(watch, claim, role)
  }

  /**
   * Says why a claim cannot be granted now, if a grace period is the reason.
   *
   * @param isBusy the store has reported a holder. The usual short wait after a flush, or in a first run, is then not to blame
   */
  explain(claim: GatedClaim, role: Role | undefined, isBusy = false): GraceFailure | undefined {
    const pause = getBlockingPause(this.findWatch(claim.name), claim, role)
    const isBrief = pause?.cause === 'flush' && this.graceMs - pause.remainingMs < MAX_WITHHELD_MS
    return pause === undefined || (isBusy && isBrief) ? undefined : new GraceFailure(pause)
  }

  /** If a grant of this lock is withheld, returns from when it depends only on replies. On a server that has just started, that is later. */
  getWithheldFromMs(name: string): number | undefined {
    const sinceMs = this.withheld.get(name)?.sinceMs
    return sinceMs === undefined ? undefined : Math.max(sinceMs, this.findWatch(name)?.settledAtMs ?? sinceMs)
  }

  /** Fails the requests that wait here. The checks go on for the locks that are still held. */
  stop(): void {
    this.isStopped = true
    for (const watch of this.watches.values()) watch.wakeWaiters()
  }

  close(): void {
    this.unwatch?.()
    for (const watch of this.watches.values()) watch.close()
  }

  private send(request: ClaimRequest, role: Role | undefined, sender: Sender, onReply: OnReply, onFailure: OnFailure): void {
    if (sender.isClosed) return onFailure(createCanceledFailure())
    const { doubtCount } = this
    this.store.acquire(request).then((reply) => {
      if (reply.status === 'waiting') this.reportIfPaused(request, role)
      if (reply.status !== 'granted') return onReply(reply)
      // On a Cluster, the server may be known only now.
      const watch = this.watch(request.name)
      if (watch === undefined) return onReply(reply)
      const isUsable = watch.lastDoubt <= doubtCount && watch.refusal === undefined && isOpen(watch, request, role)
      return isUsable ? onReply(reply) : this.withhold(reply, watch, doubtCount, request, role, sender).then(onReply, onFailure)
    }, onFailure)
  }

  /**
   * A grant from before a doubt may be lost, so a renewal has to confirm it. If this rejects, the store keeps the grant, like one whose reply
   * was lost. The claim requests it again, or cancels it.
   *
   * @param doubtCount its value when the request was sent
   */
  private async withhold(
    granted: ClaimReply & Grant,
    firstWatch: ServerWatch,
    doubtCount: number,
    request: ClaimRequest,
    role: Role | undefined,
    sender: Sender,
  ): Promise<ClaimReply> {
    let [reply, watch, knownDoubt] = [granted, firstWatch, doubtCount]
    const withheld = this.withheld.get(request.name) ?? { count: 0, sinceMs: this.clock.now() }
    this.withheld.set(request.name, withheld)
    withheld.count += 1
    try {
      for (let count = 0; count < MAX_CONFIRMATIONS; count += 1) {
        await this.whenOpen(watch, request, role)
        // On a Cluster, the check may have found the lock's shard, which has a check of its own.
        const checked = watch
        watch = this.watch(request.name) ?? checked
        if (watch !== checked || watch.retryIfRefused()) continue

        this.reportRefusal(watch)
        if (watch.lastDoubt <= knownDoubt) return reply
        if (sender.isClosed) throw createCanceledFailure()

        knownDoubt = this.doubtCount
        const renewed = await renewGrant(this.store, request, reply.fencingToken)
        if (renewed === undefined) {
          const repeated = await new Promise<ClaimReply>((resolve, reject) => this.acquire(request, role, sender, resolve, reject))
          return { ...repeated, isRepeated: true }
        }
        reply = { ...reply, validUntilMs: renewed.validUntilMs }
      }
      throw new StoreFailure('unreachable', 'the server changed each time that a grant was confirmed. Retry later')
    } finally {
      withheld.count -= 1
      if (withheld.count === 0) this.withheld.delete(request.name)
    }
  }

  /** The holder that a request waits for may be a withheld grant of another process. */
  private reportIfPaused(request: ClaimRequest, role: Role | undefined): void {
    const watch = this.findWatch(request.name)
    const pause = getBlockingPause(watch, request, role)
    const isRunning = pause !== undefined && pause.cause !== 'flush' && pause.remainingMs > 0
    if (watch !== undefined && isRunning) this.report(watch, pause, request, role)
  }

  private reportRefusal({ refusal }: ServerWatch): void {
    if (refusal === undefined) return
    const message = `A restart or failover of the store can give a lock two holders, because its check failed: ${refusal.message}`
    this.warnings.warnOnce('NO_GRACE_PERIOD', message, 'NO_GRACE_PERIOD')
  }

  /** A check that is under way has the store's own time limits. All other waits here are limited by {@link MAX_WITHHELD_MS}. */
  private async whenOpen(watch: ServerWatch, request: GatedClaim & Pick<ClaimRequest, 'queue'>, role: Role | undefined): Promise<void> {
    const untilMs = this.clock.now() + MAX_WITHHELD_MS
    while (!isOpen(watch, request, role)) {
      if (this.isStopped) throw new StoreFailure('unreachable', closedFailure().message)

      const pause = getBlockingPause(watch, request, role)
      const isTimed = pause !== undefined && pause.cause !== 'flush' && pause.remainingMs > 0
      const endMs = this.clock.now() + (isTimed ? pause.remainingMs : 0)
      if (pause !== undefined && (endMs > untilMs || (isTimed && !request.queue))) throw this.report(watch, pause, request, role)

      const checked = watch.whenChecked()
      await withProcessAlive(() => (isTimed ? waitAtMost(pause.remainingMs, this.clock, checked, 0) : checked))
    }
  }

  private report(watch: ServerWatch, pause: Pause, { name }: GatedClaim, role: Role | undefined): GraceFailure {
    const failure = new GraceFailure(pause)
    watch.use()
    if (this.reported.has(watch)) return failure
    this.reported.add(watch)
    this.warnings.warn('GRACE_PERIOD', `No lock is granted, because ${failure.message}`, role?.shownName ?? name)
    return failure
  }

  private findWatch(name: string): ServerWatch | undefined {
    const server = this.monitor?.getServer(name)
    return server === undefined ? undefined : this.watches.get(server)
  }

  private addWatch(server: string): ServerWatch | undefined {
    const { monitor, watches, host } = this
    if (monitor === undefined || this.isStopped) return undefined
    this.unwatch ??= monitor.watch({
      onDoubt: () => watches.forEach((watch) => watch.doubt()),
      onRefused: () => watches.forEach((watch) => watch.onRefused()),
    })

    const isOnServer = (name: string) => monitor.getServer(name) === server
    const watch: ServerWatch = new ServerWatch(monitor, server, this.graceMs, this.clock, {
      holdsLocks: () => host.holdsLocks(isOnServer),
      verifyLocks: () => host.verifyLocks(isOnServer),
      nextDoubt: () => ++this.doubtCount,
      onChecked: () => {
        const hasOpened = watch.isCurrent && watch.pause === undefined
        if (hasOpened && this.reported.delete(watch)) host.onOpened()
        // The wait after a flush can end at any time, so the checks go on while a failed request waits for its retry.
        if (watch.pause?.cause === 'flush' && this.reported.has(watch)) watch.use()
      },
    })
    watches.set(server, watch)
    return watch
  }
}

const createCanceledFailure = () => new StoreFailure('unreachable', 'the request was canceled')

function isOpen(watch: ServerWatch, claim: GatedClaim, role: Role | undefined): boolean {
  return watch.isCurrent && getBlockingPause(watch, claim, role) === undefined
}

/** Returns the server's pause as it applies to a claim, or undefined if no lost grant can conflict with the claim any more. */
function getBlockingPause(watch: ServerWatch | undefined, claim: GatedClaim, role: Role | undefined): Pause | undefined {
  const pause = watch?.pause
  if (pause === undefined || pause.cause === 'flush') return pause

  const isReplicated = pause.minReplicas !== undefined && (claim.minReplicas ?? 0) >= pause.minReplicas
  if (isReplicated || role?.grace === 'none') return undefined
  if (role?.grace !== 'lease') return pause

  const remainingMs = claim.ttlMs - pause.elapsedMs
  return remainingMs > 0 ? { ...pause, remainingMs: Math.min(remainingMs, pause.remainingMs) } : undefined
}
