/** A command that runs as if it had been started directly. But if this process is killed, the command is ended too. */

import { getSystemErrorMap } from 'node:util'
import { systemClock } from '../../util/time/clock.js'
import { setImmediate } from '../../util/time/native-timers.js'
import type { TransferredLock } from '../lock/lock-transfer.js'
import { createSignalResult } from '../output/cli-result.js'
import { EXIT } from '../output/exit-codes.js'
import { type ReceivedSignal, SignalForwarder } from '../signals/forwarder.js'
import { getInheritedStdio } from './inherited-files.js'
import { OrphanWaiter } from './orphan-waiter.js'
import { sendSignal } from './proc.js'
import { type ExitReport, type SpawnReport, spawnCommand } from './spawn.js'
import { getDescendants, Watchdog } from './watchdog.js'

/** How a command has ended. */
export interface CommandExit {
  readonly code: number
  /** The signal that ended it. Undefined: there was none, or a real-time signal, which has no name. */
  readonly signal: NodeJS.Signals | undefined
  /** Why it could not be started. */
  readonly failure?: string
}

/** If the command ends by Ctrl-C with an exit code of its own, the same signal may reach us up to so much later. */
const LATE_SIGNAL_MS = 500

export class ChildCommand {
  /** Resolves when the command has ended, and also what a signal has left of it. */
  readonly exited: Promise<CommandExit>
  /** Resolves to undefined if it could not be started. */
  private begun: Promise<SpawnReport | undefined> = Promise.resolve(undefined)
  private pid: number | undefined
  private readonly guardian: Watchdog
  private readonly remains: OrphanWaiter
  private readonly signals: SignalForwarder
  /** The last signal that we passed on, and what the command had started by then. */
  private passedOn: { readonly signal: NodeJS.Signals; readonly started: readonly number[] } | undefined
  private isStopping = false
  /** Whether the command itself has ended. What a signal has left of it may still run. */
  private hasEnded = false
  /** Whether the command belongs to another user, so that we can't send it signals. */
  belongsToOtherUser = false

  /**
   * @param tell called with the reason why the command does not end, each time that one is found
   * @param passed the lock, if it is in a folder: see `passed-on.ts`
   */
  constructor(
    command: readonly string[],
    env: Record<string, string>,
    private readonly graceMs: number,
    private readonly tell: (reason: string) => void,
    passed?: TransferredLock,
  ) {
    // These come before the command, because this process can be killed at any moment, and signals are for the command from now on.
    this.guardian = new Watchdog(graceMs, (pid) => this.refuse(pid), passed)
    this.signals = new SignalForwarder(command, this.guardian.signalLog, (come) => this.passOn(come))
    this.remains = new OrphanWaiter(
      this.guardian.envMarker,
      (pids) => this.guardian.watch(...pids),
      (pid) => this.refuse(pid),
      tell,
    )
    this.exited = this.run(command, { ...process.env, ...env, ...this.guardian.env }).then((ended) => this.leave(ended))
  }

  /** The last signal that asked the command to end, whether or not we passed it on. */
  get terminationSignal(): NodeJS.Signals | undefined {
    return this.signals.terminationSignal
  }

  /**
   * Ends the command and all that it has started: by SIGTERM, and after the grace by SIGKILL. Resolves when they have ended. Without a
   * guardian, as on Windows, it ends only the command itself.
   */
  async stop(): Promise<void> {
    this.isStopping = true
    await this.begun
    if (await this.guardian.stop()) return
    this.send('SIGTERM')
    const timer = systemClock.after(this.graceMs, () => this.send('SIGKILL'))
    await this.exited
    timer.cancel()
  }

  private async run(command: readonly string[], env: NodeJS.ProcessEnv): Promise<CommandExit> {
    // Let signals that are already here arrive first, so that they count as sent before the command began.
    const started = new Promise(setImmediate).then(() => spawnCommand({ command, options: { stdio: getInheritedStdio(), env } }))
    this.begun = started.then(async ({ spawned: begun }) => {
      const beginning = await begun
      if (beginning !== undefined) this.guardian.watch(beginning.pid)
      this.pid = beginning?.pid
      return beginning
    })
    const how = await (await started).exited
    return 'failure' in how ? { ...failureOf(how.failure), signal: undefined } : this.end(endOf(how))
  }

  private async passOn({ signal, atMs, wasAlsoSentTo: wasSent }: ReceivedSignal): Promise<void> {
    const begun = await this.begun
    if (begun === undefined) return
    if (this.hasEnded) return this.remains.forwardSignal(signal, (one) => !wasSent(one))
    // Whoever ends the command sends it this signal anyway.
    if (this.isStopping && signal === 'SIGTERM') return
    // A signal to a group does not reach processes of another user, unless root or the keyboard sent it. So try to pass it on: if that is
    // refused too, we say so.
    const isSpared = (signal === 'SIGTERM' || signal === 'SIGHUP') && !sendSignal(begun.pid, 0)
    if (atMs > begun.spawnedAtMs && wasSent(begun.pid) && !isSpared) {
      this.passedOn = undefined
      return
    }
    this.passedOn = { signal, started: getDescendants(begun.pid) }
    this.send(signal)
  }

  private send(signal: NodeJS.Signals): void {
    if (this.pid !== undefined && !this.hasEnded && !sendSignal(this.pid, signal)) this.refuse(this.pid)
  }

  private refuse(pid: number): void {
    this.belongsToOtherUser ||= pid === this.pid
    this.tell(`process ${pid} belongs to another user, and can't be sent signals`)
  }

  private async end(ended: CommandExit): Promise<CommandExit> {
    const { signal } = ended
    this.hasEnded = true
    // If the command is being stopped, the guardian ends whatever is left.
    if (signal !== undefined && !this.isStopping)
      await this.remains.waitForExit(signal, this.passedOn?.signal === signal ? this.passedOn.started : [])
    return ended
  }

  private leave(ended: CommandExit): CommandExit {
    // While the command is being stopped, the guardian still ends what it has started, and signals are for us.
    if (!this.isStopping) this.guardian.dismiss()
    this.signals.dispose(this.isStopping ? 0 : LATE_SIGNAL_MS)
    return ended
  }
}

function failureOf({ code, errno = 0, message }: NodeJS.ErrnoException): { code: number; failure: string } {
  if (code === 'ENOENT') return { code: EXIT.notFound, failure: 'there is no such command' }
  if (code === 'EACCES') return { code: EXIT.notExecutable, failure: 'it may not be executed' }
  return { code: EXIT.notExecutable, failure: `it can't be started: ${getSystemErrorMap().get(errno)?.[1] ?? message}` }
}

function endOf({ code, signal, signalNumber }: Exclude<ExitReport, { failure: unknown }>): CommandExit {
  if (signal !== null) return createSignalResult(signal)
  // A real-time signal, which has a number but no name.
  return { code: signalNumber === 0 ? (code ?? 0) : EXIT.signalBase + signalNumber, signal: undefined }
}
