/** Finds the descendants of a command by a variable in their environment. That still works after their parent has exited. */

import { readdirSync } from 'node:fs'
import { monotonicMs } from '../../util/time/native-timers.js'
import { isAlive, readProcessFile, readProcStat } from './proc.js'

/** Indexes in the result of {@link readProcStat}, named as in proc_pid_stat(5). */
const SESSION_INDEX = 3
const FLAGS_INDEX = 6
const START_CODE_INDEX = 23
const ENV_START_INDEX = 47
const ENV_END_INDEX = 48

/** The flag of a kernel thread, from Linux's include/linux/sched.h. */
const PF_KTHREAD = 0x20_0000

/** How long one search waits for processes that are in the middle of execve(2). */
const EXEC_TIMEOUT_MS = 1_000
const EXEC_POLL_INTERVAL_MS = 1

/** Returns the processes in this session whose environment contains `envMarker`. Finds none without `/proc`. */
export function findMarkedProcesses(envMarker: string): number[] {
  const session = readProcStat('self')[SESSION_INDEX]
  if (session === undefined) return []

  // A sandbox that imitates `/proc` may report no addresses. Every process would then seem to be in the middle of execve(2).
  const canDetectExec = getEnvironmentBytes('self') !== undefined

  const pids = readdirSync('/proc').map(Number).filter(Number.isInteger)
  let undecided = pids.filter((pid) => readProcStat(pid)[SESSION_INDEX] === session)
  const marked: number[] = []
  let deadlineMs: number | undefined
  while (true) {
    // The time runs from the end of the first pass to the start of the last, so that a pause of this process cannot use it up.
    const isLastPass = !canDetectExec || (deadlineMs !== undefined && monotonicMs() >= deadlineMs)
    // Each pass reads all undecided processes, so that one which stays undecided does not use up the time of the others.
    const states = undecided.map((pid) => readMarkerState(pid, envMarker))
    marked.push(...undecided.filter((_, index) => states[index] === 'present'))
    undecided = undecided.filter((_, index) => states[index] === 'unknown')
    if (undecided.length === 0 || isLastPass) return marked

    deadlineMs ??= monotonicMs() + EXEC_TIMEOUT_MS
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, EXEC_POLL_INTERVAL_MS)
  }
}

/**
 * While a process replaces its program with execve(2), a read of its environment is empty or ends early. If that counted as a missing
 * marker, the lock would be released although the process keeps running. So the state is `unknown` until a read is complete.
 */
export function readMarkerState(pid: number, envMarker: string): 'present' | 'absent' | 'unknown' {
  const environment = readProcessFile(pid, 'environ')
  if (environment.includes(envMarker)) return 'present'

  const isComplete = environment.length === getEnvironmentBytes(pid)
  return isComplete || isKernelThread(pid) || !isAlive(pid) ? 'absent' : 'unknown'
}

/** A kernel thread never has a program. Its session is 0, like that of a process whose ancestors have never called setsid(2). */
function isKernelThread(pid: number): boolean {
  return (Number(readProcStat(pid)[FLAGS_INDEX]) & PF_KTHREAD) !== 0
}

/** Returns the size of a process's environment, which is 0 if it belongs to another user, or undefined while it has no program. */
function getEnvironmentBytes(pid: number | 'self'): number | undefined {
  const stat = readProcStat(pid)
  // execve(2) sets the address of the code after it has set up the environment.
  const hasProgram = Number(stat[START_CODE_INDEX]) > 0
  return hasProgram ? Number(stat[ENV_END_INDEX]) - Number(stat[ENV_START_INDEX]) : undefined
}
