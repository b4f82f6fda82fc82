/**
 * Finds out whether a signal that this process got was sent to other processes too. Node.js does not say who has sent a signal, and the
 * kernel keeps no record. So a small process beside us, a witness, does nothing but report which signals it gets.
 */

import { type ChildProcess, type SpawnOptions, spawn } from 'node:child_process'
import type { Socket } from 'node:net'
import { withTimeout } from '../../util/async/timeout.js'
import { systemClock } from '../../util/time/clock.js'
import { crossThreadMs } from '../../util/time/native-timers.js'
import { isTerminal } from '../output/terminal.js'

/** Signals that mean something to a command. Others concern this process alone, such as those that stop it. */
export const FORWARDED_SIGNALS: readonly NodeJS.Signals[] = [
  'SIGTERM',
  'SIGINT',
  'SIGHUP',
  'SIGQUIT',
  'SIGUSR1',
  'SIGUSR2',
  'SIGALRM',
  'SIGWINCH',
]

/** The same as shells write them: without `SIG`. */
export const SHELL_SIGNAL_NAMES = FORWARDED_SIGNALS.map((signal) => signal.slice(3)).join(' ')
/**
 * Makes a shell print the name of each signal that it gets. In some shells a signal ends a `read`, and so does the end of the input. `$hit`
 * is set only after a signal.
 *
 * An empty line asks the witness for an empty line. When that comes, it has reported all earlier signals.
 */
export const TRAP_SIGNALS_SCRIPT = `for one in ${SHELL_SIGNAL_NAMES}; do trap "hit=1; echo $one" $one; done`
const SHELL = `${TRAP_SIGNALS_SCRIPT}; while :; do hit=; if read -r _; then echo; elif [ -z "$hit" ]; then exit; fi; done`
/** The same for Node.js, which looks at signals last. So it answers a little later. */
const PROGRAM = `for (const one of '${SHELL_SIGNAL_NAMES}'.split(' ')) process.on('SIG' + one, () => console.log(one))
process.stdin.on('data', () => setImmediate(() => console.log())).on('end', () => process.exit())`

/** How long to wait for an answer if the machine is busy. A process that was stopped never answers. */
const ANSWER_MS = 2_000
/** How many signals are remembered. A terminal sends many while somebody changes the size of its window. */
const REMEMBERED = 100
/** How much of the command the title has, because the kernel limits the length of an argument. */
const LONGEST_TITLE = 10_000

/** What a process has reported about its signals. */
export class SignalLog {
  private hits: { readonly signal: string; readonly atMs: number }[] = []
  private answers: (() => void)[] = []
  private speaker: ChildProcess | undefined

  /** @param other called with every other line that the process prints */
  attach(speaker: ChildProcess, other: (line: string) => void = () => {}): void {
    this.speaker = speaker
    let rest = ''
    // The process may have ended when we write to it.
    speaker.stdin?.on('error', () => {})
    speaker.stdout?.on('data', (chunk) => {
      const lines = `${rest}${chunk}`.split('\n')
      rest = lines.pop() ?? ''
      for (const line of lines) {
        if (line === '') this.answers.shift()?.()
        else if (/^[A-Z]/.test(line)) this.note(`SIG${line}`)
        else other(line)
      }
    })
    const end = (signal?: NodeJS.Signals | null) => {
      // The signal has ended the process before it could report it.
      if (signal) this.note(signal)
      if (this.speaker === speaker) this.speaker = undefined
      for (const answer of this.answers.splice(0)) answer()
    }
    speaker.once('error', () => end()).once('close', (_, signal) => end(signal))
    // In Bun, a child's stdin has no `unref`.
    for (const one of [speaker, speaker.stdin, speaker.stdout]) (one as Partial<Socket> | null)?.unref?.()
  }

  /** When the process got this signal since `sinceMs`, the earliest time first. */
  async getReceiptTimes(signal: NodeJS.Signals, sinceMs: number): Promise<number[]> {
    if (this.speaker !== undefined) {
      const answer = new Promise<void>((resolve) => this.answers.push(resolve))
      this.speaker.stdin?.write('\n')
      await withTimeout(ANSWER_MS, systemClock, answer, () => new Error('no answer')).catch(() => undefined)
    }
    return this.hits.filter((hit) => hit.signal === signal && hit.atMs >= sinceMs).map(({ atMs }) => atMs)
  }

  private note(signal: string): void {
    this.hits = [...this.hits.slice(1 - REMEMBERED), { signal, atMs: crossThreadMs() }]
  }
}

/** A witness in our process group: it gets what is sent to the group. */
export class SignalProbe extends SignalLog {
  private present: ChildProcess | undefined
  private isOver = false

  /** @param command the witness has this among its arguments, so that `pkill -f` finds both */
  constructor(private readonly command: readonly string[]) {
    super()
    this.begin()
  }

  stop(): void {
    this.isOver = true
    this.present?.kill('SIGKILL')
  }

  private begin(): void {
    const options: SpawnOptions = { stdio: ['pipe', 'pipe', 'ignore'] }
    // If our own arguments are hidden, because there may be a password in them, hide these too.
    const title = process.title.startsWith('halocksmith ') ? 'sh' : this.command.join(' ').slice(0, LONGEST_TITLE)
    let one = spawn('/bin/sh', ['-c', SHELL, title], options)
    if (one.pid === undefined) {
      one.once('error', () => {})
      // There is no shell, as in many containers. Then only a terminal sends signals to a group.
      if (![0, 1, 2].some(isTerminal)) return
      one = spawn(process.execPath, ['-e', PROGRAM, '--', title], options)
    }
    this.present = one
    this.attach(one)
    // A signal has ended the witness before it was ready, so start another.
    one.once('exit', (_, signal) => {
      if (!this.isOver && signal !== null && signal !== 'SIGKILL') this.begin()
    })
  }
}
