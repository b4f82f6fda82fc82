/** What an application does while it holds a lock. Like any correct holder, it stops when its signal aborts. */

import { equal } from 'node:assert/strict'
import type { HeldLock } from '../../../src/index.js'
import { type Call, type Hold, type LockRequest, NEVER } from '../history.js'
import { getOverlapMs } from '../world/world.js'
import type { Application } from './application.js'

const RELEASE_LIMIT_MS = 5_000

/** Thrown by callbacks, and the reason of aborted requests. */
export const APPLICATION_ERROR = Object.freeze(new Error('the application gave up'))

export class Holder {
  readonly hold: Hold
  private wake: (() => void) | undefined

  /** @param lock a Web Lock has only `signal` and `fencingToken` */
  constructor(
    readonly application: Application,
    request: LockRequest,
    readonly lock: HeldLock,
    origin?: Hold,
  ) {
    const { process, deployment } = application
    const startMs = process.nowMs
    const { remainingMs, signal, fencingToken: token } = lock
    // Other code can run between the resolution of a promise and its continuation.
    const stalls = /acquire|restore/i.test(request.method) ? process.stalls : process.preemptions
    const initialMs = remainingMs === undefined ? undefined : remainingMs + getOverlapMs(stalls, process.turnStartMs, NEVER) * process.rate
    const times = { checkedAtMs: startMs, guaranteedUntilMs: 0, endMs: NEVER, releasedAtMs: NEVER, lostAtMs: NEVER, downgradedAtMs: NEVER }
    this.hold = {
      request,
      origin,
      token,
      startMs,
      initialMs,
      longestLeaseMs: request.run?.longestLeaseMs ?? request.options.ttlMs,
      ...times,
    }
    if (signal.aborted) this.hold.hasHandledLoss = true
    request.holds.push(this.hold)
    deployment.history.holds.push(this.hold)
    application.log(request, `STARTS with the token ${token} and ${remainingMs?.toFixed(0) ?? 'unknown'} ms`)
    if (signal.aborted) this.onAbort(signal.reason)
    else signal.addEventListener('abort', () => this.onAbort(signal.reason))
    // A process that was paused after the package's last check may start without a lock, and sees that in its first statement.
    if (signal.aborted || remainingMs === 0) this.hold.endMs = startMs
    this.check()
  }

  get isWorking(): boolean {
    return this.hold.endMs === NEVER
  }

  async work(): Promise<void> {
    const { application, hold, lock } = this
    const { dice, process } = application
    const { ttlMs, reentrant } = hold.request.options
    if (application.uses('block', 0.05)) process.stall('pause', dice.logUniform(1, Math.min(1.5 * ttlMs, 8_000)))
    if (dice.chance(0.25)) return
    if (lock.extend !== undefined && application.uses('extend', 0.2)) await this.extend(Math.ceil(ttlMs * dice.between(0.5, 2)))
    if (reentrant && hold.request.share === 'exclusive' && /using/i.test(hold.request.method)) await this.nest()
    if (application.uses('longWork')) return this.workInSteps(8, Math.min(ttlMs / 2, 2_500))
    const stepMs = dice.chance(0.6) ? dice.logUniform(0.1, 200) : dice.between(0, Math.min(ttlMs, 3_000))
    await this.workInSteps(dice.intInRange([1, 4]), stepMs)
  }

  async workInSteps(stepCount: number, stepMs: number): Promise<void> {
    const { dice, process } = this.application
    // Reading the state would hide a signal that aborts too late.
    const checks = dice.chance(0.7)
    for (let steps = stepCount; steps > 0 && this.isWorking; steps--) {
      await new Promise<void>((resolve) => {
        this.wake = resolve
        process.at(process.nowMs + stepMs, resolve)
      })
      if (checks) this.check()
    }
  }

  async downgrade(): Promise<void> {
    this.hold.downgradedAtMs = this.application.process.nowMs
    await this.application.call('downgrade', this.lock.names, () => this.lock.downgrade())
  }

  finish(): void {
    this.hold.releasedAtMs = this.application.process.nowMs
    this.stop()
  }

  private stop(): void {
    if (!this.isWorking) return
    this.hold.endMs = this.application.process.nowMs
    this.application.log(this.hold, 'ENDS')
    this.wake?.()
  }

  createRelease(): Call {
    return { ...this.application.createCall('release', this.lock.names), limitMs: RELEASE_LIMIT_MS }
  }

  async release(call = this.createRelease()) {
    this.finish()
    return this.hold.isTransferred ? undefined : this.application.record(call, () => this.lock.release(), '')
  }

  private check(): void {
    const { process } = this.application
    const { nowMs } = process
    const { remainingMs } = this.lock
    if (!(remainingMs > 0 && this.isWorking)) return
    this.hold.checkedAtMs = nowMs
    this.hold.guaranteedUntilMs = Math.max(this.hold.guaranteedUntilMs, nowMs + remainingMs / process.rate)
  }

  async extend(ttlMs: number): Promise<void> {
    const { extendedUntilMs = 0 } = this.hold
    this.hold.extendedUntilMs = NEVER
    this.hold.longestLeaseMs = Math.max(this.hold.longestLeaseMs, ttlMs)
    await this.application.record(
      { ...this.application.createCall('extend', this.lock.names), renews: this.hold },
      () => this.lock.extend(ttlMs),
      ` for ${ttlMs} ms`,
    )
    this.hold.extendedUntilMs = Math.max(extendedUntilMs, this.application.process.nowMs + ttlMs)
    this.check()
  }

  /** Concurrent nested calls share the lock and its token, one after the other. */
  private async nest(): Promise<void> {
    const { application, lock } = this
    if (!this.isWorking || this.hold.downgradedAtMs < NEVER) return
    let runningCount = 0
    const section = async ({ fencingToken }: HeldLock) => {
      if (!this.isWorking) return
      equal(fencingToken, lock.fencingToken)
      equal(++runningCount, 1)
      await application.process.sleep(1)
      runningCount -= 1
    }
    const nested = () => application.locksmith.using(lock.names, { reentrant: true }, section)
    await Promise.all([nested, nested].map((run) => application.call('nested', lock.names, run)))
  }

  private onAbort({ message, cause }: Error): void {
    this.application.log(this.hold, `sees its signal abort: ${message}`)
    // With a cause, close() or the signal of lead() asks the holder to stop.
    if (cause === undefined && !this.hold.isTransferred)
      Object.assign(this.hold, { lostAtMs: this.application.process.nowMs, lossReason: message })
    this.stop()
  }
}
