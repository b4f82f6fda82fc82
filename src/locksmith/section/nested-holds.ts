/**
 * Claims that share a lock (see `reentrant.ts`) do not ask the server, but they still exclude each other. Claims in the same section take
 * turns here. A claim nested in one of them shares its turn.
 */

import type { WaitOptions } from '../../acquire/claim.js'
import type { LockMode } from '../../locks/lock-definition.js'
import { addAbortListener, getAbortReason } from '../../util/async/abort.js'
import { createKeepAliveToggle } from '../../util/process/keep-alive.js'
import { nextSequenceNumber } from '../../util/sequence.js'
import type { Clock } from '../../util/time/clock.js'

/** A claim that asks for a turn. */
export interface NestedHoldRequest {
  readonly lockMode: LockMode
  /** Whether a function runs under it, and not an `acquire`. */
  readonly isSection: boolean
  /** When it asked: see {@link nextSequenceNumber}. */
  readonly sequenceNumber: number
}

/** The time in which a claim has the lock, together with the claims nested in it. */
export class NestedHold {
  /** The turns of claims nested in it. */
  readonly children: NestedHoldQueue
  /** The groups that it belongs to. */
  readonly parentQueues: NestedHoldQueue[] = []
  private hasEnded = false

  constructor(
    readonly request: NestedHoldRequest,
    private readonly begunAt: number,
  ) {
    this.children = new NestedHoldQueue(request.lockMode, this)
  }

  /**
   * Whether another claim has to wait for it. An `acquire` has no section that would show which claims are nested in it. So every claim
   * that comes after its grant counts as nested, because it could otherwise wait for itself.
   */
  excludes({ sequenceNumber: at }: NestedHoldRequest): boolean {
    return this.request.isSection || at < this.begunAt
  }

  /** Ends the turn. If nested claims still run because nobody awaited them, others have to wait for them too. */
  release(): void {
    this.hasEnded = true
    this.removeIfFinished()
  }

  removeIfFinished(): void {
    if (!this.hasEnded || !this.children.isEmpty) return
    for (const turns of this.parentQueues.splice(0)) turns.remove(this)
  }
}

interface NestedWaiter {
  readonly request: NestedHoldRequest
  readonly settle: (found: NestedHold | 'ended') => void
}

/** The claims directly inside one section, which take turns. */
export class NestedHoldQueue {
  private readonly running = new Set<NestedHold>()
  private readonly line = new Set<NestedWaiter>()
  /** The section that acquired the lock has ended. */
  isClosed = false

  constructor(
    /** How much of the lock the section has. */
    private readonly shape: LockMode,
    private readonly owner?: NestedHold,
  ) {}

  /** Whether no section runs here. */
  get isEmpty(): boolean {
    return ![...this.running].some(({ request: asked }) => asked.isSection)
  }

  /** Whether this is the only turn at present. */
  hasOnly(turn: NestedHold): boolean {
    return this.running.size === 1 && this.running.has(turn)
  }

  /**
   * Waits for a turn. Resolves to `ended` if the lock is released or lost first, and to null if others have their turns until the end of the wait.
   *
   * @param held the lock's signal
   * @param isOver whether the lock is gone. The signal alone does not say that: it also aborts when the holder only has to stop
   * @throws the signal's reason, when `signal` aborts first
   */
  acquire(
    asked: NestedHoldRequest,
    { waitMs, signal, onWaiting }: WaitOptions,
    clock: Clock,
    held: AbortSignal,
    isOver: () => boolean,
  ): Promise<NestedHold | 'ended' | null> {
    return new Promise((resolve, reject) => {
      if (this.goesFirst(asked) && this.fits(asked)) return resolve(this.begin(asked))
      if (isOver()) return resolve('ended')
      if (waitMs === 0) return resolve(null)
      if (signal?.aborted) return reject(getAbortReason(signal))
      const stay = createKeepAliveToggle()
      const leave = () => {
        this.line.delete(waiting)
        timer?.cancel()
        for (const stop of stops) stop()
        stay(false)
        this.callNext()
      }
      const settle = (found: NestedHold | 'ended' | null) => {
        leave()
        resolve(found)
      }
      const waiting = { request: asked, settle }
      const timer = waitMs < Number.POSITIVE_INFINITY ? clock.after(waitMs, () => settle(null)) : undefined
      const stops = [addAbortListener(held, () => isOver() && settle('ended'))]
      if (signal !== undefined) {
        const abort = () => {
          leave()
          reject(getAbortReason(signal))
        }
        stops.push(addAbortListener(signal, abort))
      }
      this.line.add(waiting)
      stay(true)
      onWaiting?.()
    })
  }

  add(turn: NestedHold): void {
    this.running.add(turn)
    turn.parentQueues.push(this)
  }

  remove(turn: NestedHold): void {
    this.running.delete(turn)
    this.callNext()
    this.owner?.removeIfFinished()
  }

  close(): void {
    this.isClosed = true
    for (const { settle } of [...this.line]) settle('ended')
  }

  private callNext(): void {
    for (const { request: asked, settle } of this.line) {
      if (this.isClosed || !this.fits(asked)) return
      settle(this.begin(asked))
    }
  }

  private begin(asked: NestedHoldRequest): NestedHold {
    const turn = new NestedHold(asked, nextSequenceNumber())
    this.add(turn)
    return turn
  }

  /** A claim that may be nested in a turn can't wait behind claims that wait for the end of that turn. */
  private goesFirst(asked: NestedHoldRequest): boolean {
    return this.line.size === 0 || [...this.running].some((turn) => !turn.excludes(asked))
  }

  private fits(asked: NestedHoldRequest): boolean {
    const others = [...this.running].filter((turn) => turn.excludes(asked)).map((turn) => turn.request.lockMode)
    if (others.length === 0) return true
    const { lockMode: shape } = asked
    const shapes = [shape, ...others]
    if (shapes.some(({ mode }) => mode === 'exclusive')) return false
    const { permits, limit } = this.shape.mode === 'exclusive' ? { permits: shape.limit, limit: shape.limit } : this.shape
    return limit === 0 || shapes.reduce((sum, one) => sum + one.permits, 0) <= permits
  }
}
