/** Ends a command with all that it has started: on demand, or when this process was killed, because then nobody renews the lock. */

import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { join } from 'node:path'
import { TRANSFER_ENV_VAR, type TransferredLock } from '../lock/lock-transfer.js'
import { SHELL_SIGNAL_NAMES, SignalLog, TRAP_SIGNALS_SCRIPT } from '../signals/probe.js'
import { SPAWN_SYNC_TIMEOUT_MS } from './proc.js'

/** The environment of the command, and so of all that it starts, has this variable. */
const MARK = 'HALOCKSMITH_RUN'

/**
 * Shell functions that find processes:
 *
 * - `tree`: these processes and their descendants. Small containers have no `pgrep`, so `/proc` comes first.
 * - `others`: those of them that belong to other users, and can't be sent signals.
 * - `alive`: those of them that still run. A zombie has ended, even if nobody collects it.
 */
const PROCESSES = `
LC_ALL=C
tree() {
  for one; do
    echo "$one"
    tree $(cat /proc/"$one"/task/*/children 2>/dev/null || pgrep -P "$one" 2>/dev/null)
  done
}
others() {
  for one; do
    case "$(kill -0 "$one" 2>&1)" in *ermi*) echo "$one" ;; esac
  done
}
alive() {
  for one; do
    kill -0 "$one" 2>/dev/null || [ -n "$(others "$one")" ] || continue
    case "$(cat /proc/"$one"/stat 2>/dev/null)" in *") Z "*) ;; *) echo "$one" ;; esac
  done
}`

/**
 * The guardian is a shell, because it has to go on when this process is killed. It reads lines from a pipe, which ends with this process:
 *
 * - process ids: watch these
 * - `done`: the command has ended by itself, so there is nothing to do
 * - `stop`: end the command now
 * - an empty line: answer with an empty line, as every witness does
 *
 * Meanwhile it reports which signals it gets. After `stop`, or at the end of the pipe, it sends SIGTERM to the command and its descendants,
 * and SIGKILL to those that are left after the grace. It ends when all of them have ended. Those that it can't signal are reported, and
 * waited for. To signal their process group would be simpler, but whoever called us is in that group too.
 *
 * It starts before the command. If this process is killed before it could send the process id, `/proc` shows which processes have the mark.
 *
 * The timer for the grace ignores the same signals as the shell, so only SIGKILL ends it.
 *
 * If the lock is in a folder, a stand-in holds it meanwhile: `passed-on.ts`. Its input ends when the command has ended. After `stop` none
 * is needed, because this process still has the lock.
 */
const SCRIPT = `${PROCESSES}
trap "" PIPE
${TRAP_SIGNALS_SCRIPT}
marked() {
  for one in $(grep -lF "$1" /proc/[0-9]*/environ 2>/dev/null); do
    one=\${one#/proc/}
    echo "\${one%/environ}"
  done
}
pids=
while :; do
  hit=
  if ! read -r word; then
    [ -z "$hit" ] || continue
    break
  fi
  case "$word" in
    "") echo ;;
    done) exit ;;
    stop)
      unset ${TRANSFER_ENV_VAR}
      break
      ;;
    *) pids=$word ;;
  esac
done
trap "" ${SHELL_SIGNAL_NAMES}
finish() {
  all=$(alive $(tree \${pids:-$(marked "$1")}))
  kill -TERM $all 2>/dev/null
  others $all 2>/dev/null
  sleep "$2" &
  timer=$!
  pause=0.1
  while all=$(alive $all); [ -n "$all" ]; do
    if ! kill -0 "$timer" 2>/dev/null; then
      kill -KILL $all 2>/dev/null
      [ -z "$(others $all)" ] || pause=1
    fi
    sleep "$pause" 2>/dev/null || sleep 1
    all=$(tree $all | sort -u)
  done
  kill -KILL "$timer" 2>/dev/null
}
if [ -n "$${TRANSFER_ENV_VAR}" ]; then finish "$1" "$2" | "$3" "$4"; else finish "$1" "$2"; fi
exit 0`

export class Watchdog {
  /** For the environment of the command: marks it, and all that it starts. */
  readonly env = { [MARK]: randomUUID() }
  /** The same as a text: `NAME=value`. */
  readonly envMarker = `${MARK}=${this.env[MARK]}`
  /** Undefined on Windows, which has no shell for this. The command runs all the same. */
  private readonly shell: ChildProcess | undefined
  private readonly gone: Promise<boolean>
  /** Which signals the guardian gets. It is outside the process group of the command. */
  readonly signalLog = new SignalLog()

  /**
   * @param refused called with the id of a process that can't be sent a signal
   * @param passed the lock, if it is in a folder: see `passed-on.ts`
   */
  constructor(graceMs: number, refused: (pid: number) => void = () => {}, passed?: TransferredLock) {
    if (process.platform === 'win32') {
      this.gone = Promise.resolve(false)
      return
    }
    // Detached, so that it gets no signal that is sent to the command's group.
    const args = [this.envMarker, String(Math.ceil(graceMs / 1_000)), process.execPath, join(__dirname, '../cli/lock/takeover-process.js')]
    const shell: ChildProcess = spawn('/bin/sh', ['-c', SCRIPT, 'halocksmith', ...args], {
      stdio: ['pipe', 'pipe', 'ignore'],
      detached: true,
      env: { ...process.env, [TRANSFER_ENV_VAR]: passed && JSON.stringify(passed) },
    })
    this.gone = new Promise((resolve) => {
      shell.once('error', () => resolve(false))
      shell.once('exit', (code) => resolve(code === 0))
    })
    this.signalLog.attach(shell, (pid) => refused(Number(pid)))
    this.shell = shell
  }

  /** Says which processes to end: the command, or what is left of it when it has ended. */
  watch(...pids: readonly number[]): void {
    this.shell?.stdin?.write(`${pids.join(' ')}\n`)
  }

  /** The command has ended by itself, or was never started: ends the guardian. */
  dismiss(): void {
    this.shell?.stdin?.end('done\n')
  }

  /** Ends the command. Resolves when it and its descendants have ended, or to false if there is no shell that could do it. */
  stop(): Promise<boolean> {
    this.shell?.ref()
    this.shell?.stdin?.end('stop\n')
    return this.gone
  }
}

/** All descendants of a process. Empty if there is no shell that could tell. */
export function getDescendants(pid: number): number[] {
  const { stdout } = spawnSync('/bin/sh', ['-c', `${PROCESSES}\ntree "$1"`, 'halocksmith', String(pid)], {
    encoding: 'utf8',
    timeout: SPAWN_SYNC_TIMEOUT_MS,
  })
  return (stdout ?? '')
    .split('\n')
    .map(Number)
    .filter((one) => one > 0 && one !== pid)
}
