/**
 * Claims that share a lock (see `reentrant.ts`) do not ask the server, but they still exclude each other. Claims in the same section take
 * turns here. A claim nested in one of them shares its turn.
 */

import type { Patience } from '../acquire/claim.js'
import type { Shape } from '../locks/recipe.js'
import { reasonOf, whenAborted } from '../util/abort.js'
import type { Clock } from '../util/clock.js'
import { anchor } from '../util/keep-alive.js'
import { nextMoment } from '../util/moments.js'

/** A claim that asks for a turn. */
export interface Asked {
  readonly shape: Shape
  /** Whether a function runs under it, and not an `acquire`. */
  readonly isSection: boolean
  /** When it asked: see {@link nextMoment}. */
  readonly at: number
}

/** The time in which a claim has the lock, together with the claims nested in it. */
export class Turn {
  /** The turns of claims nested in it. */
  readonly inside: Turns
  /** The groups that it belongs to. */
  readonly among: Turns[] = []
  private hasEnded = false

  constructor(
    readonly asked: Asked,
    private readonly begunAt: number,
  ) {
    this.inside = new Turns(asked.shape, this)
  }

  /**
   * Whether another claim has to wait for it. An `acquire` has no section that would show which claims are nested in it. So every claim
   * that comes after its grant counts as nested, because it could otherwise wait for itself.
   */
  excludes({ at }: Asked): boolean {
    return this.asked.isSection || at < this.begunAt
  }

  /** Ends the turn. If nested claims still run because nobody awaited them, others have to wait for them too. */
  end(): void {
    this.hasEnded = true
    this.leaveWhenOver()
  }

  leaveWhenOver(): void {
    if (!this.hasEnded || !this.inside.isEmpty) return
    for (const turns of this.among.splice(0)) turns.remove(this)
  }
}

interface Waiting {
  readonly asked: Asked
  readonly settle: (found: Turn | 'ended') => void
}

/** The claims directly inside one section, which take turns. */
export class Turns {
  private readonly running = new Set<Turn>()
  private readonly line = new Set<Waiting>()
  /** The section that acquired the lock has ended. */
  isClosed = false

  constructor(
    /** How much of the lock the section has. */
    private readonly shape: Shape,
    private readonly owner?: Turn,
  ) {}

  /** Whether no section runs here. */
  get isEmpty(): boolean {
    return ![...this.running].some(({ asked }) => asked.isSection)
  }

  /** Whether this is the only turn at present. */
  hasOnly(turn: Turn): boolean {
    return this.running.size === 1 && this.running.has(turn)
  }

  /**
   * Waits for a turn. Resolves to `ended` if the lock is released or lost first, and to null if others have their turns until the end of the wait.
   *
   * @param held the lock's signal
   * @param isOver whether the lock is gone. The signal alone does not say that: it also aborts when the holder only has to stop
   * @throws the signal's reason, when `signal` aborts first
   */
  enter(
    asked: Asked,
    { waitMs, signal, onWaiting }: Patience,
    clock: Clock,
    held: AbortSignal,
    isOver: () => boolean,
  ): Promise<Turn | 'ended' | null> {
    return new Promise((resolve, reject) => {
      if (this.goesFirst(asked) && this.fits(asked)) return resolve(this.begin(asked))
      if (isOver()) return resolve('ended')
      if (waitMs === 0) return resolve(null)
      if (signal?.aborted) return reject(reasonOf(signal))
      const stay = anchor()
      const leave = () => {
        this.line.delete(waiting)
        timer?.cancel()
        for (const stop of stops) stop()
        stay(false)
        this.callNext()
      }
      const settle = (found: Turn | 'ended' | null) => {
        leave()
        resolve(found)
      }
      const waiting = { asked, settle }
      const timer = waitMs < Number.POSITIVE_INFINITY ? clock.after(waitMs, () => settle(null)) : undefined
      const stops = [whenAborted(held, () => isOver() && settle('ended'))]
      if (signal !== undefined) {
        const abort = () => {
          leave()
          reject(reasonOf(signal))
        }
        stops.push(whenAborted(signal, abort))
      }
      this.line.add(waiting)
      stay(true)
      onWaiting?.()
    })
  }

  add(turn: Turn): void {
    this.running.add(turn)
    turn.among.push(this)
  }

  remove(turn: Turn): void {
    this.running.delete(turn)
    this.callNext()
    this.owner?.leaveWhenOver()
  }

  close(): void {
    this.isClosed = true
    for (const { settle } of [...this.line]) settle('ended')
  }

  private callNext(): void {
    for (const { asked, settle } of this.line) {
      if (this.isClosed || !this.fits(asked)) return
      settle(this.begin(asked))
    }
  }

  private begin(asked: Asked): Turn {
    const turn = new Turn(asked, nextMoment())
    this.add(turn)
    return turn
  }

  /** A claim that may be nested in a turn can't wait behind claims that wait for the end of that turn. */
  private goesFirst(asked: Asked): boolean {
    return this.line.size === 0 || [...this.running].some((turn) => !turn.excludes(asked))
  }

  private fits(asked: Asked): boolean {
    const others = [...this.running].filter((turn) => turn.excludes(asked)).map((turn) => turn.asked.shape)
    if (others.length === 0) return true
    const { shape } = asked
    const shapes = [shape, ...others]
    if (shapes.some(({ mode }) => mode === 'exclusive')) return false
    const { permits, limit } = this.shape.mode === 'exclusive' ? { permits: shape.limit, limit: shape.limit } : this.shape
    return limit === 0 || shapes.reduce((sum, one) => sum + one.permits, 0) <= permits
  }
}
