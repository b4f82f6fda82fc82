/** Inspects and signals other processes. Most information comes from `/proc`, and is unavailable without it, as on macOS and Windows. */

import { spawnSync } from 'node:child_process'
import { constants } from 'node:os'
import { hasProcFileSystem } from '../../util/platform.js'
import { readProcFile } from '../../util/process/proc-file.js'

/** The index of the exit status, in wait(2) format, in the result of {@link readProcStat}. */
const EXIT_STATUS_INDEX = 49

/** The timeout for synchronous helper programs such as `ps`. */
export const SPAWN_SYNC_TIMEOUT_MS = 1_000

/** Returns an empty string if the process has exited or belongs to another user, or if there is no `/proc`. */
export function readProcessFile(pid: number | 'self', file: string, encoding: BufferEncoding = 'latin1'): string {
  return hasProcFileSystem() ? readProcFile(`${pid}/${file}`, encoding) : ''
}

/** Returns the fields of `/proc/PID/stat` after the name, which may contain any character: state, ppid, pgrp, session and so on. */
export const readProcStat = (pid: number | 'self'): readonly string[] => (readProcessFile(pid, 'stat').split(') ').pop() ?? '').split(' ')

/** Returns the start time of a process, in clock ticks since boot. */
export const getStartTime = (pid: number): string | undefined => readProcStat(pid)[19]

export const getCommandLine = (pid: number): string =>
  readProcessFile(pid, 'cmdline', 'utf8').replace(/\0+$/, '').replaceAll('\0', ' ') || readPsField(pid, 'args')

const readPsField = (pid: number, field: string): string =>
  (spawnSync('ps', ['-o', `${field}=`, '-p', String(pid)], { encoding: 'utf8', timeout: SPAWN_SYNC_TIMEOUT_MS }).stdout ?? '').trim()

/** Whether a process is running. Zombies count as exited. */
export function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0)
  } catch (error) {
    // EPERM means that the process exists and belongs to another user.
    if ((error as NodeJS.ErrnoException).code !== 'EPERM') return false
  }
  return !['Z', 'X'].includes(readProcStat(pid)[0] as string)
}

/** Sends a signal, or with 0 only checks permission. Returns false on EPERM, and true otherwise, even if the process has exited. */
export function sendSignal(pid: number, signal: NodeJS.Signals | 0): boolean {
  try {
    process.kill(pid, signal)
  } catch (error) {
    return (error as NodeJS.ErrnoException).code !== 'EPERM'
  }
  return true
}

/** Returns the number of the signal that killed a process, 0 if there was none or `/proc` is missing, or undefined while it is running. */
export function getExitSignalNumber(pid: number): number | undefined {
  const stat = readProcStat(pid)
  if (stat.length > 1 && !['Z', 'X'].includes(stat[0] as string)) return undefined
  return Number(stat[EXIT_STATUS_INDEX] ?? 0) & 0x7f
}

/** Returns the process group id, or undefined if the process has exited. */
export function getProcessGroup(pid: number): number | undefined {
  const [, , group] = readProcStat(pid)
  if (group !== undefined || hasProcFileSystem()) return group === undefined ? undefined : Number(group)
  return Number.parseInt(readPsField(pid, 'pgid'), 10) || undefined
}

export function ignoresSignal(pid: number, signal: NodeJS.Signals): boolean {
  const mask = /^SigIgn:\s*([\da-f]+)/m.exec(readProcessFile(pid, 'status'))?.[1] ?? '0'
  return ((BigInt(`0x${mask}`) >> BigInt(constants.signals[signal] - 1)) & 1n) === 1n
}
