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

import { pause } from '../util/bounded.js'
import { systemClock } from '../util/clock.js'
import { processMs } from '../util/node.js'
import { groupOf } from './processes.js'
import { FOR_COMMANDS, type Testimony, Witness } from './witness.js'

/** After this time, a signal that is sent to one process after the other has reached the last one. */
const ALL_SENT_MS = 100
/**
 * Some senders, such as `timeout`, and npm after Ctrl-C, send a signal to our group and then to us. Within this time, it is the same one.
 */
const REPEATED_MS = 50

/** A signal that has arrived, and when by `processMs`. */
export interface Come {
  readonly signal: NodeJS.Signals
  readonly atMs: number
  /** Whether it was sent to another process too, if that existed by then. */
  readonly wasSent: (pid: number) => boolean
}

/** Signals that ask a command to end for good. */
const TO_END: readonly NodeJS.Signals[] = ['SIGTERM', 'SIGINT', 'SIGQUIT']

export class Signals {
  /** The last one that asked the command to end. */
  toEnd: NodeJS.Signals | undefined
  private readonly inGroup: Witness | undefined
  private readonly handlers = new Map<NodeJS.Signals, () => void>()
  /** When our group got the last signal of each kind that was dealt with. */
  private readonly dealtMs = new Map<NodeJS.Signals, number>()
  /** Resolves when the last signal was dealt with. The next one waits for that, so that they keep their order. */
  private last: Promise<void> = Promise.resolve()

  /** @param outside the reports of the witness outside our process group */
  constructor(
    command: readonly string[],
    private readonly outside: Testimony,
    private readonly deal: (come: Come) => Promise<void>,
  ) {
    for (const signal of FOR_COMMANDS) {
      const handler = () => this.come(signal)
      this.handlers.set(signal, handler)
      process.on(signal, handler)
    }
    // On Windows only the console sends signals, and always to all its processes.
    if (process.platform !== 'win32') this.inGroup = new Witness(command)
  }

  /** The command has ended. Signals that arrive within `laterMs` still count as sent to it. Later ones are for this process. */
  end(laterMs: number): void {
    this.inGroup?.end()
    const listenNoMore = () => {
      for (const [signal, handler] of this.handlers) process.off(signal, handler)
    }
    if (laterMs === 0) listenNoMore()
    else systemClock.after(laterMs, listenNoMore)
  }

  private come(signal: NodeJS.Signals): void {
    if (TO_END.includes(signal)) this.toEnd = signal
    const atMs = processMs()
    this.last = this.last.then(() => this.look(signal, atMs))
  }

  private async look(signal: NodeJS.Signals, atMs: number): Promise<void> {
    if (this.inGroup === undefined) return
    await pause(systemClock, atMs + ALL_SENT_MS - processMs())
    const toGroupMs = await this.inGroup.toldOf(signal, atMs - REPEATED_MS)
    if (toGroupMs.length === 0) return this.deal({ signal, atMs, wasSent: () => false })
    const nextMs = toGroupMs.find((oneMs) => oneMs > (this.dealtMs.get(signal) ?? 0))
    if (nextMs === undefined) return
    this.dealtMs.set(signal, nextMs)
    const toAllMs = await this.outside.toldOf(signal, atMs - REPEATED_MS)
    return this.deal({ signal, atMs, wasSent: (pid) => toAllMs.length > 0 || groupOf(pid) === groupOf(process.pid) })
  }
}
