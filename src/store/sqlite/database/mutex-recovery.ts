/** Releases the database's mutex if its owner was killed. Unlike a file lock, it is not released by the kernel. */

import type { Clock } from '../../../util/time/clock.js'
import type { PeerMonitor } from '../peers/peer-monitor.js'
import { getClaimant, readMutexOwner, withMutex } from './database-mutex.js'

/**
 * An owner is checked when it has kept the mutex for this long, and then at doubling intervals. An owner is usually slow because it lacks
 * CPU time, and checks by all other processes would leave it even less.
 */
const CHECK_AFTER_MS = 25
const MAX_CHECK_INTERVAL_MS = 250
/**
 * How long to wait for an owner of unknown status. It was killed before it had a liveness file, or its socket is inaccessible, as it is
 * after a reboot. If it is alive and has no usable socket, SQLite's own locks still protect it after the takeover.
 */
const UNKNOWN_OWNER_GRACE_MS = 500

interface Owner {
  readonly claim: string
  readonly sinceMs: number
  checkAtMs: number
  unknownSinceMs?: number | undefined
}

type Peers = Pick<PeerMonitor, 'id' | 'isClosed' | 'getStatus'>

export class MutexRecovery {
  private owner: Owner | undefined

  constructor(
    private readonly dir: string,
    private readonly clock: Pick<Clock, 'now'>,
  ) {}

  /**
   * Checks the owner if that is due. Call it whenever the database is busy. Never rejects.
   *
   * @param peers of the caller. It owns the mutex during a takeover, so other processes must be able to see that it is alive
   * @param isOpening the caller holds no lock yet, and may be one of many that start together, so its first check comes later
   */
  async check(peers: Peers, isOpening = false): Promise<void> {
    const nowMs = this.clock.now()
    const claim = readMutexOwner(this.dir)
    const delayMs = isOpening ? MAX_CHECK_INTERVAL_MS : CHECK_AFTER_MS
    if (this.owner?.claim !== claim) this.owner = { claim, sinceMs: nowMs, checkAtMs: nowMs + delayMs }
    const { owner } = this
    if (claim === '' || nowMs < owner.checkAtMs) return
    owner.checkAtMs = Number.POSITIVE_INFINITY
    try {
      if ((await this.isAbandoned(owner, peers)) && !peers.isClosed) {
        withMutex(this.dir, peers.id, (mutex) => mutex.tryTakeOver(claim) && mutex.unlock())
      }
    } catch {
      // The blocked transaction reports any problem with the directory.
    }
    const graceEndMs = (owner.unknownSinceMs ?? nowMs) + UNKNOWN_OWNER_GRACE_MS
    owner.checkAtMs = Math.min(nowMs + Math.min(nowMs - owner.sinceMs, MAX_CHECK_INTERVAL_MS), graceEndMs)
  }

  private async isAbandoned(owner: Owner, peers: Peers): Promise<boolean> {
    const status = await peers.getStatus(getClaimant(owner.claim))
    const nowMs = this.clock.now()
    owner.unknownSinceMs = status === 'unknown' ? (owner.unknownSinceMs ?? nowMs) : undefined
    return status === 'ended' || nowMs - (owner.unknownSinceMs ?? nowMs) >= UNKNOWN_OWNER_GRACE_MS
  }
}
