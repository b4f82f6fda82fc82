/**
 * What a signal leaves of a command. If it ends a shell script, the program that the script was waiting for works on. The lock is kept
 * until that has ended too.
 */

import { monotonicMs, setTimeout } from '../../util/time/native-timers.js'
import { findMarkedProcesses, ignoresSignal, isAlive, sendSignal } from './proc.js'

/** Signals by which others end a command in the middle of its work. */
const ENDING: readonly NodeJS.Signals[] = ['SIGTERM', 'SIGHUP', 'SIGINT', 'SIGQUIT', 'SIGKILL']

const LOOK_EVERY_MS = 100
/** What takes longer to end is reported. */
const SOON_MS = 5_000

export class OrphanWaiter {
  private pids: readonly number[] = []

  constructor(
    /** A text in the environment of the command, and so of all that it has started. */
    private readonly mark: string,
    /** Called with the processes that are left, each time that they were looked for. */
    private readonly changed: (pids: readonly number[]) => void,
    private readonly refused: (pid: number) => void,
    private readonly tell: (reason: string) => void,
  ) {}

  /**
   * Waits until nothing is left of a command that this signal has ended.
   *
   * @param untold what the command had started when the signal was sent to it alone: these processes get it now
   */
  async waitForExit(signal: NodeJS.Signals, untold: readonly number[]): Promise<void> {
    if (!ENDING.includes(signal)) return
    const soonMs = monotonicMs() + SOON_MS
    this.look(signal, untold)
    this.forwardSignal(signal, (pid) => untold.includes(pid))
    for (; this.pids.length > 0; this.look(signal, untold)) {
      this.changed(this.pids)
      for (let pid = this.pids.find(isAlive); pid !== undefined; pid = this.pids.find(isAlive)) {
        if (monotonicMs() > soonMs) this.tell(`${signal} has ended the command, but not process ${pid}, which it had started`)
        await new Promise((resolve) => setTimeout(resolve, LOOK_EVERY_MS))
      }
    }
  }

  /** Sends the signal to those that are left and have not got it. */
  forwardSignal(signal: NodeJS.Signals, isUntold: (pid: number) => boolean): void {
    for (const pid of this.pids.filter(isUntold)) if (!sendSignal(pid, signal)) this.refused(pid)
  }

  /**
   * Looks for what is left. What ignores the signal was meant to go on, as with `nohup`. So was a daemon, which has a session of its own.
   */
  private look(signal: NodeJS.Signals, started: readonly number[]): void {
    this.pids = [...new Set([...started, ...findMarkedProcesses(this.mark)])].filter((pid) => isAlive(pid) && !ignoresSignal(pid, signal))
  }
}
