/** Detects that the process of a session has exited, and removes its sessions and files. */

import { backoff } from '../../../util/async/backoff.js'
import { sleep } from '../../../util/async/timeout.js'
import { withProcessAlive } from '../../../util/process/keep-alive.js'
import { hrtimeClock } from '../../../util/time/clock.js'
import type { SessionExitHandler } from '../../engine/documents/backend.js'
import type { Tables } from '../database/tables.js'
import type { PeerMonitor } from './peer-monitor.js'

/** The interval of the health check, which verifies the directory and retries failed connections to watched processes. */
export const HEALTH_CHECK_MS = 500
/** The delay before checking again on a process that has closed its connection but not yet exited. */
const exitRecheckDelayMs = backoff({ baseMs: 5 })
const MAX_EXIT_RECHECKS = 5
/** The search for the files of killed processes ends at this many live ones, which suggest that there is little to clean up. */
const MAX_LIVE_SAMPLES = 2
/** Limits the checks after a reboot, which delay this process's locks. 3.5.3 may have left the session of every process that ever ran. */
const MAX_PEERS_AT_ONCE = 200

export class PeerReaper {
  /** By process id, the sessions that hold a lock for which a local claim is waiting. */
  readonly sessionsByProcess = new Map<string, Set<string>>()
  private readonly exitChecks = new Map<string, Promise<boolean>>()
  private checkingManyPeers: Promise<unknown> | undefined

  constructor(
    private readonly transact: <Result>(work: (transaction: { tables: Tables; peers: PeerMonitor }) => Result) => Promise<Result>,
    /** Returns undefined while the directory is not open. */
    private readonly getPeers: () => PeerMonitor | undefined,
    private readonly onSessionsEnded: SessionExitHandler,
  ) {}

  async watch(sessions: readonly string[]): Promise<void> {
    const { peers, processes, endedSessions } = await this.trackProcesses(sessions)
    if (this.getPeers() !== peers) return
    for (const process of processes) peers.watch(process)
    // These sessions ended after the store's reply, and their exit will not be reported again.
    if (endedSessions.length > 0) await this.onSessionsEnded(endedSessions, false)
  }

  async checkForExits(sessions: readonly string[]): Promise<boolean> {
    if (sessions.length === 0) return false
    const { processes, endedSessions } = await this.trackProcesses(sessions)
    // The caller awaits the checks, which may sleep.
    const exits = await withProcessAlive(() => Promise.all([...processes].map((process) => this.reapIfExited(process))))
    return endedSessions.length > 0 || exits.includes(true)
  }

  /** Reaps processes that were killed while no other process was waiting for their locks. */
  async reapSampledPeers(peers: PeerMonitor): Promise<void> {
    try {
      let liveCount = 0
      for (const process of peers.samplePeers()) if (!(await this.reapIfExited(process)) && ++liveCount === MAX_LIVE_SAMPLES) return
    } catch {
      // The next process that opens the directory tries again.
    }
  }

  /** The connection to a process closed or failed. If the process is exiting, its liveness file may stay locked for a moment. */
  async onPeerDisconnected(process: string, recheck = 0): Promise<void> {
    const hasExited = await this.reapIfExited(process).catch(() => false)
    if (hasExited || this.getPeers() === undefined || recheck === MAX_EXIT_RECHECKS) return
    hrtimeClock.after(exitRecheckDelayMs(recheck), () => void this.onPeerDisconnected(process, recheck + 1))
  }

  /** Resolves to whether a process has exited, after releasing its locks if it has. */
  private reapIfExited(process: string): Promise<boolean> {
    // One check per process at a time: a check may try to connect, and a failed connection triggers a check.
    const check = this.exitChecks.get(process) ?? this.runExitCheck(process).finally(() => this.exitChecks.delete(process))
    this.exitChecks.set(process, check)
    return check
  }

  private async runExitCheck(process: string): Promise<boolean> {
    const peers = this.getPeers()
    if (peers === undefined) return false
    const status = await peers.getStatus(process)
    if (status === 'alive' || (status === 'unknown' && (await this.reappears(process, peers)))) return false
    const deletedSessions = await this.reap(process)
    if (deletedSessions === undefined) return false
    const sessions = [...new Set([...deletedSessions, ...(this.sessionsByProcess.get(process) ?? [])])]
    this.sessionsByProcess.delete(process)
    if (sessions.length > 0) await this.onSessionsEnded(sessions, deletedSessions.length > 0)
    // The second pass deletes the process's files.
    if (deletedSessions.length > 0) await this.reap(process)
    return true
  }

  /**
   * Deletes and returns the sessions of an exited process or, if it has none, deletes its files. Never both in one transaction: until the
   * commit (forever, if this process is killed first), others would see sessions without a file and wait in {@link reappears}.
   * Resolves to undefined if the process is alive after all: it was still starting when it was checked.
   */
  private reap(process: string): Promise<string[] | undefined> {
    return this.transact(({ tables, peers }) => {
      if (peers.isLivenessFileLocked(process)) return undefined
      const sessions = tables.listSessions(process)
      if (sessions.length > 0) tables.deleteProcessSessions(process)
      else peers.removePeer(process)
      return sessions
    })
  }

  /** Whether a process of unknown status is alive. It then repairs its liveness file and its socket within {@link HEALTH_CHECK_MS}. */
  private async reappears(process: string, peers: PeerMonitor): Promise<boolean> {
    if (await this.transact(({ tables }) => tables.listSessions(process).length === 0)) return false
    // After a reboot, all processes are in this state. Checked one by one, each waiter in a queue would cost another grace period.
    this.checkingManyPeers ??= this.checkManyPeers().finally(() => (this.checkingManyPeers = undefined))
    await sleep(hrtimeClock, 2 * HEALTH_CHECK_MS)
    return this.getPeers() === peers && (await peers.getStatus(process)) === 'alive'
  }

  /** Never rejects: a process that blocks a claim is checked again. */
  private async checkManyPeers(): Promise<void> {
    const listing = this.transact(({ tables, peers }) => tables.listProcesses(MAX_PEERS_AT_ONCE).filter((id) => id !== peers.id))
    const processes = await listing.catch(() => [])
    await Promise.allSettled(processes.map((process) => this.reapIfExited(process)))
  }

  /** Finds the other processes that these sessions belong to, and the sessions that have ended. */
  private trackProcesses(sessions: readonly string[]) {
    return this.transact(({ tables, peers }) => {
      const processes = new Set<string>()
      const endedSessions: string[] = []
      for (const session of sessions) {
        const process = tables.getProcess(session)
        if (process === undefined) endedSessions.push(session)
        if (process === undefined || process === peers.id) continue
        processes.add(process)
        this.sessionsByProcess.set(process, (this.sessionsByProcess.get(process) ?? new Set<string>()).add(session))
      }
      return { peers, processes, endedSessions }
    })
  }
}
