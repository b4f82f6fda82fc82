/**
 * Keeps track of whether one server may have lost grants. It checks the server at its first use, whenever the store has a doubt, and
 * regularly while the locksmith uses it. After a possible loss, it has the locksmith verify its locks there.
 */

import { getCheckIntervalMs, type LossMonitor, type LossReport, type Pause } from '../store/loss-monitor.js'
import { StoreFailure } from '../store/store.js'
import { runOutsideContext } from '../util/async/context.js'
import type { Clock, Timer } from '../util/time/clock.js'

/** The delays between checks while other processes answer after a flush, which usually takes a round trip or two, and in an outage. */
const FIRST_POLL_MS = 1
const FIRST_RETRY_MS = 250
const MAX_DELAY_MS = 500
/** On a distant server, each of the first repetitions of a call after a flush can cause a round. */
const MAX_ROUNDS = 20
/** If refusals are further apart, the server may have been up in between. Clients retry at least once a second. */
const MAX_REFUSAL_GAP_MS = 1_500

export interface WatchHost {
  holdsLocks(): boolean
  /** Resolves to whether each lock on the server has been confirmed, or its holder has been told of the loss. */
  verifyLocks(): Promise<boolean>
  /** Returns a number that is greater than all earlier ones. */
  nextDoubt(): number
  onChecked(): void
}

export class ServerWatch {
  /** Whether {@link pause} is up to date, and no process that may report a loss is still awaited. */
  isCurrent = false
  /** A grant whose request was sent before this doubt may be lost, and no verification has covered it. */
  lastDoubt = 0
  /** The server does not allow the check, so its losses go unnoticed. */
  refusal: StoreFailure | undefined
  /** When the wait for a server that has just started ends. See {@link LossReport.settleMs}. */
  settledAtMs = Number.NEGATIVE_INFINITY
  /** Only a check ends the pause, because another process may have extended it. A second loss cannot remove this copy. */
  private known: { readonly pause: Pause; readonly atMs: number } | undefined
  private report: LossReport | undefined
  /** The record of the last check that had one. A refusal does not erase it: logins often fail while a server is being restored. */
  private remembered: unknown
  /** Whether the check was repeated after a grant, since the refusal began. */
  private hasRetriedRefusal = false
  private verifiedStamp: string | undefined
  private refused: { readonly fromMs: number; readonly untilMs: number } | undefined
  private isChecking = false
  private hasNewDoubt = false
  private wasUsed = false
  private delayMs = 0
  private timer: Timer | undefined
  private waiters: ((failure: unknown) => void)[] = []
  private isClosed = false

  constructor(
    private readonly monitor: LossMonitor,
    private readonly server: string,
    private readonly graceMs: number,
    private readonly clock: Clock,
    private readonly host: WatchHost,
  ) {}

  /** Its `remainingMs` is 0 while the check that ends it is under way. */
  get pause(): Pause | undefined {
    if (this.known === undefined) return undefined
    const { pause, atMs } = this.known
    const sinceMs = this.clock.now() - atMs
    return { ...pause, elapsedMs: pause.elapsedMs + sinceMs, remainingMs: Math.max(0, pause.remainingMs - sinceMs) }
  }

  /** A handoff stays within the lease of its grant, so a mere doubt does not prevent it. One during a verification could escape that. */
  get allowsHandoff(): boolean {
    return this.known === undefined && this.report?.stamp === this.verifiedStamp
  }

  /** Called for each request. The first one, also after a time without any, starts a check. */
  use(): void {
    this.wasUsed = true
    if (this.timer === undefined && !this.isChecking) this.start()
  }

  /** Checks at once even if the locksmith is idle: it may be the only one that remembers the previous server, or be asked for an answer. */
  doubt(): void {
    this.lastDoubt = this.host.nextDoubt()
    this.isCurrent = false
    if (this.isChecking) this.hasNewDoubt = true
    else this.start()
  }

  /** Called after a grant, which may mean that the refusal has ended. Returns whether that starts another check. */
  retryIfRefused(): boolean {
    if (this.refusal === undefined || this.hasRetriedRefusal) return false
    this.hasRetriedRefusal = true
    this.doubt()
    return true
  }

  onRefused(): void {
    const nowMs = this.clock.now()
    const { fromMs = nowMs, untilMs = nowMs } = this.refused ?? {}
    this.refused = { fromMs: nowMs - untilMs > MAX_REFUSAL_GAP_MS ? nowMs : fromMs, untilMs: nowMs }
  }

  /** Settles like the next check. */
  whenChecked(): Promise<void> {
    this.use()
    return new Promise((resolve, reject) => this.waiters.push((failure) => (failure === undefined ? resolve() : reject(failure))))
  }

  wakeWaiters(failure?: unknown): void {
    for (const wake of this.waiters.splice(0)) wake(failure)
  }

  close(): void {
    this.isClosed = true
    this.timer?.cancel()
  }

  private start(): void {
    if (this.isClosed) return
    this.timer?.cancel()
    this.timer = undefined
    this.isChecking = true
    // The check serves all callers.
    void runOutsideContext(() =>
      this.checkUntilStable().then(
        () => this.finish(),
        (error) => this.fail(error),
      ),
    )
  }

  /** Each round follows a new doubt or a new stamp. Other processes await the round after a verification, which tells them of it. */
  private async checkUntilStable(): Promise<void> {
    const { graceMs } = this
    for (let round = 0; round < MAX_ROUNDS; round += 1) {
      this.hasNewDoubt = false
      const { fromMs = 0, untilMs = 0 } = this.refused ?? {}
      const { remembered, verifiedStamp, isCurrent: isRoutine } = this
      const check = { graceMs, remembered, refusedMs: untilMs - fromMs, verifiedStamp, isRoutine }
      const report = await this.monitor.check(this.server, check)
      this.accept(report)
      this.remembered = report?.record ?? remembered
      this.hasRetriedRefusal = false

      const isAwaited = report?.pause?.cause === 'flush'
      // Before the first check, the locksmith has used no grant that it could have to verify.
      const needsVerification = report?.stamp !== verifiedStamp && (remembered !== undefined || isAwaited)
      const isVerified = !needsVerification || (await this.host.verifyLocks())
      if (isVerified) this.verifiedStamp = report?.stamp
      const mustRepeat = this.hasNewDoubt || (isAwaited && needsVerification && isVerified)
      if (!mustRepeat || this.isClosed) return
    }
    throw new StoreFailure('unreachable', 'the server changed during each check. Retry later')
  }

  private accept(report: LossReport | undefined): void {
    const hasNewStamp = this.remembered !== undefined && this.report?.stamp !== report?.stamp
    if (hasNewStamp) this.delayMs = 0
    this.report = report
    this.refused = undefined
    this.refusal = undefined
    if (report?.settleMs) this.settledAtMs = this.clock.now() + report.settleMs
    if (hasNewStamp || this.isWaitingForOthers) {
      this.lastDoubt = this.host.nextDoubt()
      this.isCurrent = false
    }

    const { pause } = report ?? {}
    const ownRemainingMs = this.known?.pause.cause === 'flush' ? 0 : (this.pause?.remainingMs ?? 0)
    // After a flush, the answers of the other processes do not make up for an earlier loss.
    const keepsOwn = ownRemainingMs > 0 && (pause === undefined || pause.cause === 'flush' || pause.remainingMs < ownRemainingMs)
    if (!keepsOwn) this.known = pause && { pause, atMs: this.clock.now() }
    else if (pause !== undefined && pause.cause !== 'flush' && pause.minReplicas === undefined) this.cancelExemption()
  }

  private cancelExemption(): void {
    this.known &&= { ...this.known, pause: { ...this.known.pause, minReplicas: undefined } }
  }

  private get isWaitingForOthers(): boolean {
    return this.report?.pause?.cause === 'flush' || Boolean(this.report?.settleMs)
  }

  private finish(): void {
    // A doubt can arrive between the last round and this callback.
    if (this.hasNewDoubt && !this.isClosed) return this.start()

    this.isCurrent = !this.isWaitingForOthers
    const pausedMs = this.pause?.remainingMs ?? Number.POSITIVE_INFINITY
    if (this.isCurrent && this.report?.stamp === this.verifiedStamp) {
      this.delayMs = 0
      this.schedule(Math.min(getCheckIntervalMs(this.graceMs), pausedMs))
    } else {
      this.schedule(this.report?.settleMs || Math.min(this.backOff(this.isCurrent ? FIRST_RETRY_MS : FIRST_POLL_MS), pausedMs))
    }
    this.wakeWaiters()
    this.host.onChecked()
  }

  private fail(error: unknown): void {
    const isPermanent = error instanceof StoreFailure && error.kind !== 'unreachable'
    if (!isPermanent) {
      this.isCurrent = false
      this.schedule(this.backOff(FIRST_RETRY_MS))
      return this.wakeWaiters(error)
    }

    // If the cause also affects locks, their requests report it. Otherwise it must not stop them.
    this.accept(undefined)
    this.verifiedStamp = undefined
    this.refusal = error
    this.hasNewDoubt = false
    this.finish()
  }

  private backOff(firstMs: number): number {
    this.delayMs = Math.min(Math.max(firstMs, 2 * this.delayMs), MAX_DELAY_MS)
    return this.delayMs
  }

  private schedule(delayMs: number): void {
    this.isChecking = false
    if (this.isClosed) return
    this.timer = this.clock.after(delayMs, () => {
      this.timer = undefined
      // A past request is no reason to reopen a connection that was closed as idle.
      const isInUse = (this.wasUsed && this.monitor.isDisconnected !== true) || this.waiters.length > 0 || this.host.holdsLocks()
      this.wasUsed = false
      if (isInUse) this.start()
      else this.isCurrent = false
    })
  }
}
