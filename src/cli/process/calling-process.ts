/** The script for which `halocksmith hold` keeps a lock: whether it runs, and what it was running when it ended. */

import { spawnSync } from 'node:child_process'
import { readFileSync, readlinkSync } from 'node:fs'
import { UsageError } from '../args/usage.js'
import { ignoresSignal, isAlive, readProcStat, SPAWN_SYNC_TIMEOUT_MS } from './proc.js'

const NOTHING = '/dev/null'
const REMEDY = 'say which process is to have the lock: halocksmith hold --pid $$'

/**
 * Finds the process that has called this one.
 *
 * @throws UsageError that process only starts this command, and would lose the lock at once
 */
export function getCallerPid(args: readonly string[]): number {
  const pid = process.ppid
  const caller = lineOf(pid)
  // npx, sudo and timeout, for example, end when this command ends.
  if (caller.endsWith(` ${args.join(' ')}`)) throw new UsageError(`${caller.split(' ')[0]} has called it, and ends with it: ${REMEDY}`)
  return pid
}

/** @throws UsageError there is no such process, or it can't be ended if the lock is lost */
export function validateHolderPid(pid: number): void {
  if (pid === 1)
    throw new UsageError('process 1 can not be ended if the lock is lost: start the container with --init, or use halocksmith run')
  if (!isAlive(pid)) throw new UsageError(`--pid ${pid}: there is no such process`)
}

export class CallingProcess {
  private readonly started: string | undefined
  private readonly input: string
  private children: readonly number[] = []

  constructor(readonly pid: number) {
    this.started = startOf(pid)
    this.input = inputOf(pid)
  }

  /**
   * Whether the script still runs. False also if another process has its id by now. Notes the script's child processes for {@link foregroundChildren}.
   */
  get isRunning(): boolean {
    if (!isAlive(this.pid)) return false
    // A start time that cannot be read does not show that the process is another one.
    const started = startOf(this.pid)
    if (started !== undefined && this.started !== undefined && started !== this.started) return false
    this.children = read(this.pid, `task/${this.pid}/children`).split(' ').map(Number).filter(Boolean)
    return true
  }

  /**
   * The programs that the script was waiting for when it ended, and that still run: a signal may have ended the script alone.
   *
   * Programs in the background don't count. They are known by what shells do to them: they ignore Ctrl-C, and have no input. If the script
   * has no input either, they can't be told apart, and nothing counts.
   */
  get foregroundChildren(): readonly number[] {
    if (this.input === NOTHING) return []
    return this.children.filter((pid) => isAlive(pid) && !ignoresSignal(pid, 'SIGINT') && inputOf(pid) === this.input)
  }
}

const startOf = (pid: number): string | undefined => readProcStat(pid)[19]

function inputOf(pid: number): string {
  try {
    return readlinkSync(`/proc/${pid}/fd/0`)
  } catch {
    return NOTHING
  }
}

function read(pid: number, file: string): string {
  try {
    return readFileSync(`/proc/${pid}/${file}`, 'utf8')
  } catch {
    return ''
  }
}

/** The command line of a process. */
function lineOf(pid: number): string {
  const line = read(pid, 'cmdline').replace(/\0+$/, '').replaceAll('\0', ' ')
  return (
    line || (spawnSync('ps', ['-o', 'args=', '-p', String(pid)], { encoding: 'utf8', timeout: SPAWN_SYNC_TIMEOUT_MS }).stdout ?? '').trim()
  )
}
