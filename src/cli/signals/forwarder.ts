/**
 * Passes signals on to the command. It has to get each one once, as if it had been started directly. But senders differ:
 *
 * - `kill` and Docker send a signal to this process alone.
 * - The keyboard, a closed terminal and `timeout` send it to the whole process group.
 * - systemd and pm2 send it to one process after the other.
 *
 * So we pass on what the command was not sent. Two witnesses tell us who was sent a signal: one in our process group, and one outside,
 * which is the guardian of the command. What both get was sent to all. What only the first gets was sent to our group, to which the command
 * belongs unless it has left it.
 *
 * Why has the command no group of its own? systemd and pm2 would reach it there too. And it would have to be given the terminal, which
 * Node.js can't do, and be stopped and continued with us.
 */

import { sleep } from '../../util/async/timeout.js'
import { systemClock } from '../../util/time/clock.js'
import { crossThreadMs } from '../../util/time/native-timers.js'
import { getProcessGroup } from '../process/proc.js'
import { FORWARDED_SIGNALS, type SignalLog, SignalProbe } from './probe.js'

/** After this time, a signal that is sent to one process after the other has reached the last one. */
const ALL_SENT_MS = 100
/**
 * Some senders, such as `timeout`, and npm after Ctrl-C, send a signal to our group and then to us. Within this time, it is the same one.
 */
const REPEATED_MS = 50

/** A signal that has arrived, and when by `processMs`. */
export interface ReceivedSignal {
  readonly signal: NodeJS.Signals
  readonly atMs: number
  /** Whether it was sent to another process too, if that existed by then. */
  readonly wasAlsoSentTo: (pid: number) => boolean
}

/** Signals that ask a command to end for good. */
const TO_END: readonly NodeJS.Signals[] = ['SIGTERM', 'SIGINT', 'SIGQUIT']

export class SignalForwarder {
  /** The last one that asked the command to end. */
  terminationSignal: NodeJS.Signals | undefined
  private readonly inGroup: SignalProbe | undefined
  private readonly handlers = new Map<NodeJS.Signals, () => void>()
  /** When our group got the last signal of each kind that was dealt with. */
  private readonly dealtMs = new Map<NodeJS.Signals, number>()
  /** Resolves when the last signal was dealt with. The next one waits for that, so that they keep their order. */
  private last: Promise<void> = Promise.resolve()

  /** @param outside the reports of the witness outside our process group */
  constructor(
    command: readonly string[],
    private readonly outside: SignalLog,
    private readonly deal: (come: ReceivedSignal) => Promise<void>,
  ) {
    for (const signal of FORWARDED_SIGNALS) {
      const handler = () => this.come(signal)
      this.handlers.set(signal, handler)
      process.on(signal, handler)
    }
    // On Windows only the console sends signals, and always to all its processes.
    if (process.platform !== 'win32') this.inGroup = new SignalProbe(command)
  }

  /** The command has ended. Signals that arrive within `laterMs` still count as sent to it. Later ones are for this process. */
  dispose(laterMs: number): void {
    this.inGroup?.stop()
    const listenNoMore = () => {
      for (const [signal, handler] of this.handlers) process.off(signal, handler)
    }
    if (laterMs === 0) listenNoMore()
    else systemClock.after(laterMs, listenNoMore)
  }

  private come(signal: NodeJS.Signals): void {
    if (TO_END.includes(signal)) this.terminationSignal = signal
    const atMs = crossThreadMs()
    this.last = this.last.then(() => this.look(signal, atMs))
  }

  private async look(signal: NodeJS.Signals, atMs: number): Promise<void> {
    if (this.inGroup === undefined) return
    await sleep(systemClock, atMs + ALL_SENT_MS - crossThreadMs())
    const toGroupMs = await this.inGroup.getReceiptTimes(signal, atMs - REPEATED_MS)
    if (toGroupMs.length === 0) return this.deal({ signal, atMs, wasAlsoSentTo: () => false })
    const nextMs = toGroupMs.find((oneMs) => oneMs > (this.dealtMs.get(signal) ?? 0))
    if (nextMs === undefined) return
    this.dealtMs.set(signal, nextMs)
    const toAllMs = await this.outside.getReceiptTimes(signal, atMs - REPEATED_MS)
    return this.deal({ signal, atMs, wasAlsoSentTo: (pid) => toAllMs.length > 0 || getProcessGroup(pid) === getProcessGroup(process.pid) })
  }
}
