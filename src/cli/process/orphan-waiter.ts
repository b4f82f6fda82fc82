/**
 * Waits for descendants that are still running after a signal killed the command. When a shell script is killed, its foreground child keeps
 * running, so the lock must be held until that child has exited too.
 */

import { monotonicMs, setTimeout } from '../../util/time/native-timers.js'
import { findMarkedProcesses } from './marked-processes.js'
import { ignoresSignal, isAlive, sendSignal } from './proc.js'

/** Signals that are commonly sent to interrupt a running command. */
const INTERRUPTING_SIGNALS: readonly NodeJS.Signals[] = ['SIGTERM', 'SIGHUP', 'SIGINT', 'SIGQUIT', 'SIGKILL']

const POLL_INTERVAL_MS = 100
/** Orphans that take longer to exit are reported. */
const REPORT_AFTER_MS = 5_000

export class OrphanWaiter {
  private pids: readonly number[] = []

  constructor(
    /** A string in the environment of the command, which all its descendants inherit. */
    private readonly envMarker: string,
    /** Called with the remaining orphans after each scan. */
    private readonly onScan: (pids: readonly number[]) => void,
    private readonly onSignalDenied: (pid: number) => void,
    private readonly onStuck: (reason: string) => void,
  ) {}

  /**
   * Waits until all orphans of a command that was killed by `signal` have exited.
   *
   * @param unsignaled the command's descendants at the time when it alone received the signal. The signal is now sent to them.
   */
  async waitForExit(signal: NodeJS.Signals, unsignaled: readonly number[]): Promise<void> {
    if (!INTERRUPTING_SIGNALS.includes(signal)) return
    const reportAtMs = monotonicMs() + REPORT_AFTER_MS
    this.scan(signal, unsignaled)
    this.forwardSignal(signal, (pid) => unsignaled.includes(pid))
    for (; this.pids.length > 0; this.scan(signal, unsignaled)) {
      this.onScan(this.pids)
      for (let pid = this.pids.find(isAlive); pid !== undefined; pid = this.pids.find(isAlive)) {
        if (monotonicMs() > reportAtMs) this.onStuck(`${signal} terminated the command, but not its descendant process ${pid}`)
        await new Promise((resolve) => setTimeout(resolve, POLL_INTERVAL_MS))
      }
    }
  }

  /** Sends the signal to the orphans that have not received it. */
  forwardSignal(signal: NodeJS.Signals, needsSignal: (pid: number) => boolean): void {
    for (const pid of this.pids.filter(needsSignal)) if (!sendSignal(pid, signal)) this.onSignalDenied(pid)
  }

  /** Finds the orphans. Skips processes that are meant to survive: those that ignore the signal (`nohup`), and daemons in a new session. */
  private scan(signal: NodeJS.Signals, descendants: readonly number[]): void {
    this.pids = [...new Set([...descendants, ...findMarkedProcesses(this.envMarker)])].filter(
      (pid) => isAlive(pid) && !ignoresSignal(pid, signal),
    )
  }
}
