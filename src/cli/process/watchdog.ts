/** Terminates a command's process tree, either on request or when this process is killed and can no longer renew the lock. */

import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { join } from 'node:path'
import { hasPosixProcesses } from '../../util/platform.js'
import { wallMs } from '../../util/time/native-timers.js'
import { TRANSFER_ENV_VAR, type TransferredLock } from '../lock/lock-transfer.js'
import { SHELL_SIGNAL_NAMES, SignalLog, TRAP_SIGNALS_SCRIPT } from '../signals/probe.js'
import { SPAWN_SYNC_TIMEOUT_MS } from './proc.js'

/** An environment variable that identifies the command and all its descendants. */
const MARKER_ENV_VAR = 'HALOCKSMITH_RUN'

/**
 * Shell functions that take a list of pids:
 *
 * - `tree` prints them and their descendants. It tries `/proc` first, because minimal containers have no `pgrep`.
 * - `others` prints those that belong to other users and cannot be signaled.
 * - `alive` prints those that are still running. Zombies count as exited, because they may never be reaped.
 */
const SHELL_FUNCTIONS = `
LC_ALL=C
tree() {
  for pid; do
    echo "$pid"
    tree $(cat /proc/"$pid"/task/*/children 2>/dev/null || pgrep -P "$pid" 2>/dev/null)
  done
}
others() {
  for pid; do
    case "$(kill -0 "$pid" 2>&1)" in *ermi*) echo "$pid" ;; esac
  done
}
alive() {
  for pid; do
    kill -0 "$pid" 2>/dev/null || [ -n "$(others "$pid")" ] || continue
    case "$(cat /proc/"$pid"/stat 2>/dev/null)" in *") Z "*) ;; *) echo "$pid" ;; esac
  done
}`

/**
 * The watchdog is a separate shell process, so that it survives if this process is killed. It reads lines from a pipe to this process:
 *
 * - a list of pids: watch these processes
 * - `done`: the command has exited, so exit too
 * - `stop`: terminate the command now
 * - an empty line: reply with an empty line, as a signal probe does
 *
 * Meanwhile it reports the signals that it receives. On `stop` or EOF, it sends SIGTERM to the command and its descendants, and SIGKILL to
 * those that outlast the grace period. It exits when all of them have exited. Processes that it cannot signal are reported and waited for.
 * Signaling the process group would be simpler, but the caller of `halocksmith` is in that group too.
 *
 * It starts before the command. If this process is killed before it sends the pid, the watchdog searches `/proc` for the marker variable.
 * A command that has just started may be in the middle of execve(2), when its environment is unreadable, so an empty search is repeated.
 *
 * The `sleep` that times the grace period inherits the ignored signals, so it has to be stopped with SIGKILL.
 *
 * With SQLite, the takeover process holds the lock during termination (see `lock-transfer.ts`). Its stdin closes when the command has
 * exited. It is not needed after `stop`, because this process still holds the lock.
 */
const SCRIPT = `${SHELL_FUNCTIONS}
trap "" PIPE
${TRAP_SIGNALS_SCRIPT}
marked() {
  for attempt in 1 2 3 4 5; do
    files=$(grep -lF "$1" /proc/[0-9]*/environ 2>/dev/null)
    [ -z "$files" ] || break
    sleep 0.1 2>/dev/null
  done
  for pid in $files; do
    pid=\${pid#/proc/}
    echo "\${pid%/environ}"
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
  /** Variables to add to the command's environment, to identify it and its descendants. */
  readonly env = { [MARKER_ENV_VAR]: randomUUID() }
  /** The marker variable as `NAME=value`. */
  readonly envMarker = `${MARKER_ENV_VAR}=${this.env[MARKER_ENV_VAR]}`
  private readonly child: ChildProcess
  private readonly exited: Promise<boolean>
  /** The signals that the watchdog receives. It is outside the command's process group. */
  readonly signalLog = new SignalLog()

  /**
   * @param onSignalDenied called with the pid of each process that cannot be signaled
   * @param transferred the lock, if the store is SQLite: see `lock-transfer.ts`
   */
  constructor(graceMs: number, onSignalDenied: (pid: number) => void = () => {}, transferred?: TransferredLock) {
    const takeoverScript = join(__dirname, '../cli/lock/takeover-process.js')
    const [program, ...args]: [string, ...string[]] = hasPosixProcesses()
      ? ['/bin/sh', '-c', SCRIPT, 'halocksmith', this.envMarker, String(Math.ceil(graceMs / 1_000)), process.execPath, takeoverScript]
      : [process.execPath, join(__dirname, '../cli/process/windows/watchdog-process.js'), String(wallMs()), takeoverScript]
    // Detached, so that signals for the command's process group do not reach it, and so that Windows does not end it with this process.
    this.child = spawn(program, args, {
      stdio: ['pipe', 'pipe', 'ignore'],
      detached: true,
      env: { ...process.env, [TRANSFER_ENV_VAR]: transferred && JSON.stringify(transferred) },
    })
    this.exited = new Promise((resolve) => {
      this.child.once('error', () => resolve(false))
      this.child.once('exit', (code) => resolve(code === 0))
    })
    this.signalLog.attach(this.child, (pid) => onSignalDenied(Number(pid)))
  }

  /** Sets the processes to terminate: the command, or its orphans once it has exited. */
  watch(...pids: readonly number[]): void {
    this.child.stdin?.write(`${pids.join(' ')}\n`)
  }

  /** Makes the watchdog exit without killing anything. For a command that has exited or was never started. */
  dismiss(): void {
    this.child.stdin?.end('done\n')
  }

  /** Terminates the command. Resolves to true once it and its descendants have exited, or to false if no shell is available. */
  stop(): Promise<boolean> {
    this.child.ref()
    this.child.stdin?.end('stop\n')
    return this.exited
  }
}

/** Returns all descendants of a process. Finds none if no shell is available. */
export function getDescendants(pid: number): number[] {
  const { stdout } = spawnSync('/bin/sh', ['-c', `${SHELL_FUNCTIONS}\ntree "$1"`, 'halocksmith', String(pid)], {
    encoding: 'utf8',
    timeout: SPAWN_SYNC_TIMEOUT_MS,
  })
  return (stdout ?? '')
    .split('\n')
    .map(Number)
    .filter((descendant) => descendant > 0 && descendant !== pid)
}
