/** Tracks the script for which `halocksmith hold` holds a lock: whether it is running, and which children outlive it. */

import { readlinkSync } from 'node:fs'
import { UsageError } from '../args/usage.js'
import { getCommandLine, getStartTime, ignoresSignal, isAlive, readProcFile } from './proc.js'

const DEV_NULL = '/dev/null'
const REMEDY = 'Specify the process that owns the lock: halocksmith hold --pid $$'

/** Returns the parent's pid. @throws UsageError if the parent is only a wrapper, whose exit would release the lock immediately */
export function getCallerPid(args: readonly string[]): number {
  const pid = process.ppid
  const caller = getCommandLine(pid)
  // Wrappers such as npx, sudo and timeout exit as soon as this process does.
  if (caller.endsWith(` ${args.join(' ')}`))
    throw new UsageError(`hold was started by ${caller.split(' ')[0]}, which exits as soon as hold does. ${REMEDY}`)
  return pid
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
    if (!isAlive(this.pid)) return false
    // An unreadable start time is no evidence that the pid was reused.
    const startTime = getStartTime(this.pid)
    if (startTime !== undefined && this.startTime !== undefined && startTime !== this.startTime) return false
    this.children = readProcFile(this.pid, `task/${this.pid}/children`).split(' ').map(Number).filter(Boolean)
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
