/** What the system knows about processes. Without `/proc`, as on macOS, it tells little. */

import { spawnSync } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { constants } from 'node:os'

/** The place of the exit status in {@link readProcStat}, written as `wait` returns it. */
const EXIT_CODE = 49

/** How long a program that looks at processes may take. */
export const SPAWN_SYNC_TIMEOUT_MS = 1_000

/** Empty: the process has ended or belongs to another user, or there is no `/proc`. */
function read(pid: number | 'self', file: string): string {
  try {
    return readFileSync(`/proc/${pid}/${file}`, 'latin1')
  } catch {
    return ''
  }
}

/** The fields of `stat` that follow the name, which may contain anything. They begin with state, parent, group and session. */
export const readProcStat = (pid: number | 'self'): readonly string[] => (read(pid, 'stat').split(') ').pop() ?? '').split(' ')

/** Whether a process runs. A zombie does not. */
export function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0)
  } catch (error) {
    // With EPERM it exists, and belongs to another user.
    if ((error as NodeJS.ErrnoException).code !== 'EPERM') return false
  }
  return !['Z', 'X'].includes(readProcStat(pid)[0] as string)
}

/**
 * Sends a signal; 0 only tries whether that is allowed. False: the process belongs to another user. If it has ended, the result is true.
 */
export function sendSignal(pid: number, signal: NodeJS.Signals | 0): boolean {
  try {
    process.kill(pid, signal)
  } catch (error) {
    return (error as NodeJS.ErrnoException).code !== 'EPERM'
  }
  return true
}

/**
 * The number of the signal that has ended a process, or is ending it. 0: there is none, or no `/proc` to tell. Undefined: the process runs.
 */
export function getExitSignalNumber(pid: number): number | undefined {
  const stat = readProcStat(pid)
  if (stat.length > 1 && !['Z', 'X'].includes(stat[0] as string)) return undefined
  return Number(stat[EXIT_CODE] ?? 0) & 0x7f
}

export const ignoresSignal = (pid: number, signal: NodeJS.Signals): boolean => hasIn('SigIgn', pid, signal)

/** The process group. Undefined: the process has ended. */
export function getProcessGroup(pid: number): number | undefined {
  const [, , group] = readProcStat(pid)
  if (group !== undefined || process.platform === 'linux') return group === undefined ? undefined : Number(group)
  const { stdout } = spawnSync('ps', ['-o', 'pgid=', '-p', String(pid)], { encoding: 'utf8', timeout: SPAWN_SYNC_TIMEOUT_MS })
  return Number.parseInt(stdout, 10) || undefined
}

function hasIn(set: string, pid: number, signal: NodeJS.Signals): boolean {
  const mask = new RegExp(`^${set}:\\s*([\\da-f]+)`, 'm').exec(read(pid, 'status'))?.[1] ?? '0'
  return ((BigInt(`0x${mask}`) >> BigInt(constants.signals[signal] - 1)) & 1n) === 1n
}

/** The processes of our session that have this text in their environment. Empty without `/proc`. */
export function findMarkedProcesses(mark: string): number[] {
  const [, , , session] = readProcStat('self')
  if (session === undefined) return []
  const all = readdirSync('/proc').map(Number).filter(Number.isInteger)
  return all.filter((pid) => read(pid, 'environ').includes(mark) && readProcStat(pid)[3] === session)
}
