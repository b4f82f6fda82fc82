/**
 * Holds commands back while the driver knows no primary. The driver would report the cause only after `serverSelectionTimeoutMS`, and could
 * send a write long after its request has failed. Shortening that timeout instead would also end the attempt to connect.
 */

import { systemClock, type Timer } from '../../util/time/clock.js'
import { identifyTlsError } from '../tls-settings.js'
import { type CommandRunner, PING } from './client.js'
import { explainMissingPrimary, hasPrimary } from './topology.js'

/** Shorter than a single attempt and than the delay of the warning, so that both have the cause. */
const EXPLAIN_AFTER_MS = 1_500
/** After this time, the store's timeout runs even though a connection is still being opened. */
const MAX_CONNECTING_MS = 10_000

interface Attempt {
  readonly startedMs: number
  /** Each gets the error, or undefined on success. */
  readonly waiters: Set<(error: unknown) => void>
}

export class PrimaryGate {
  private attempt: Attempt | undefined
  private hasConnected = false

  constructor(private readonly runner: CommandRunner) {}

  get isOpen(): boolean {
    const isOpen = hasPrimary(this.runner.topology)
    this.hasConnected ||= isOpen
    return isOpen
  }

  /** The driver is still loading. Or the primary has responded on its monitoring connection, and commands need a second one. */
  get isConnecting(): boolean {
    if (this.attempt === undefined || systemClock.now() >= this.attempt.startedMs + MAX_CONNECTING_MS) return false
    return this.isOpen || this.runner.load?.() !== undefined
  }

  /** Resolves when the primary has responded. If the servers are silent, it settles only at {@link cancel}. */
  wait(): Promise<void> {
    this.attempt ??= this.startAttempt()
    const { waiters } = this.attempt
    return new Promise((resolve, reject) => {
      const settle = (error: unknown) => {
        timer.cancel()
        waiters.delete(settle)
        if (error === undefined) resolve()
        else reject(identifyTlsError(error, this.runner.tlsSettings))
      }
      const check = () => {
        const error = explainMissingPrimary(this.runner.topology, this.hasConnected)
        if (error === undefined) timer = systemClock.after(EXPLAIN_AFTER_MS, check)
        else settle(error)
      }
      let timer: Timer = systemClock.after(EXPLAIN_AFTER_MS, check)
      waiters.add(settle)
    })
  }

  /** Rejects the waiting commands. The driver continues to connect. */
  cancel(): void {
    if (this.attempt !== undefined) this.finish(this.attempt, new Error('the connection did not respond'))
  }

  /** A pending command makes the driver connect, and check the servers twice a second. */
  private startAttempt(): Attempt {
    const attempt: Attempt = { startedMs: systemClock.now(), waiters: new Set() }
    this.runner.run(PING).then(
      () => this.finish(attempt, undefined),
      // A selection error has the topology as its reason.
      (error) => this.finish(attempt, explainMissingPrimary(error?.reason, this.hasConnected) ?? error),
    )
    return attempt
  }

  private finish(attempt: Attempt, error: unknown): void {
    if (this.attempt === attempt) this.attempt = undefined
    if (error === undefined) this.hasConnected = true
    for (const settle of attempt.waiters) settle(error)
  }
}
