/** Tracks the script for which `halocksmith hold` holds a lock: whether it is running, and which children outlive it. */

import { readlinkSync } from 'node:fs'
import { hasPosixProcesses, type Platform } from '../../util/platform.js'
import { UsageError } from '../args/usage.js'
import { getCommandLine, getStartTime, ignoresSignal, isAlive, readProcessFile } from './proc.js'
import { getWindowsCommandLine } from './windows/processes.js'

const DEV_NULL = '/dev/null'

/** Returns the parent's pid. @throws UsageError if the parent is only a wrapper, whose exit would release the lock immediately */
export function getCallerPid(args: readonly string[]): number {
  const pid = process.ppid
  rejectWrapper(hasPosixProcesses() ? getCommandLine(pid) : getWindowsCommandLine(pid), args)
  return pid
}

/** Wrappers such as npx, sudo, timeout and `cmd /c` exit as soon as this process does. Their command line ends with its arguments. */
export function rejectWrapper(commandLine: string, args: readonly string[], platform: Platform = process.platform): void {
  const isPosix = hasPosixProcesses(platform)
  // A command line on Windows still has its quotes and escape characters.
  const unquote = (text: string) =>
    isPosix
      ? text
      : text
          .replace(/["^\\]/g, '')
          .replace(/ +/g, ' ')
          .trimEnd()
  if (!unquote(commandLine).endsWith(unquote(` ${args.join(' ')}`))) return
  const [program] = /^"[^"]*"|^\S*/.exec(commandLine) ?? []
  const remedy = `To name the process that owns the lock, add --pid ${isPosix ? '$$' : '$PID'}`
  throw new UsageError(`hold was started by ${program}, which exits as soon as hold does. ${remedy}`)
}

/** @throws UsageError if the process does not exist, or could not be killed on lock loss */
export function validateHolderPid(pid: number): void {
  if (pid === 1)
    throw new UsageError('process 1 cannot be terminated if the lock is lost. Start the container with --init, or use halocksmith run')
  if (!isAlive(pid)) throw new UsageError(`--pid ${pid}: no such process`)
}

export class CallingProcess {
  private readonly startTime: string | undefined
  private readonly stdinPath: string
  private children: readonly number[] = []

  constructor(readonly pid: number) {
    this.startTime = getStartTime(pid)
    this.stdinPath = getStdinPath(pid)
  }

  /** Whether the script is still running and its pid has not been reused. Also records its children for {@link foregroundChildren}. */
  get isRunning(): boolean {
    // A script that has exited has no children, so the list is valid only if the script is still running afterward.
    const children = readProcessFile(this.pid, `task/${this.pid}/children`)
    if (!isAlive(this.pid)) return false
    // An unreadable start time is no evidence that the pid was reused.
    const startTime = getStartTime(this.pid)
    if (startTime !== undefined && this.startTime !== undefined && startTime !== this.startTime) return false
    this.children = children.split(' ').map(Number).filter(Boolean)
    return true
  }

  /**
   * The script's foreground children that are still running. They exist if a signal killed only the script.
   *
   * Background jobs are excluded. Shells start them with SIGINT ignored and stdin from `/dev/null`. If the script's own stdin is
   * `/dev/null`, the two kinds are indistinguishable, and the result is empty.
   */
  get foregroundChildren(): readonly number[] {
    if (this.stdinPath === DEV_NULL) return []
    return this.children.filter((pid) => isAlive(pid) && !ignoresSignal(pid, 'SIGINT') && getStdinPath(pid) === this.stdinPath)
  }
}

function getStdinPath(pid: number): string {
  try {
    return readlinkSync(`/proc/${pid}/fd/0`)
  } catch {
    return DEV_NULL
  }
}
