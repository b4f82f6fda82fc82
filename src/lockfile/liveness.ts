/** Finds direct evidence that the thread that wrote a claim is alive or dead. This always uses `node:fs`, because it asks the kernel. */

import { closeSync, constants, openSync, readFileSync, readlinkSync } from 'node:fs'
import { hostname } from 'node:os'
import { hasCode } from './steps.js'

export interface Identity {
  readonly pid: number
  readonly hostname: string
  /** Process IDs and start times are comparable only within one scope. Absent if it is unknown. */
  readonly scope?: string
  /** On Linux, the thread's ID and start time. A worker thread can be terminated while its process lives on. */
  readonly tid?: number
  readonly start?: string
}

/** Opens a file exclusively: `UV_FS_O_EXLOCK` on Windows, and `O_EXLOCK` on macOS. Node.js exports neither. */
const EXCLUSIVE_FLAG = ({ win32: 0x10000000, darwin: 0x20 | constants.O_NONBLOCK } as Record<string, number>)[process.platform]
export const OPEN_SUFFIX = '.open'

let identity: Identity | undefined

export function getIdentity(): Identity {
  identity ??= readIdentity()
  return identity
}

function readIdentity(): Identity {
  const own = { pid: process.pid, hostname: hostname() }
  if (EXCLUSIVE_FLAG !== undefined) return { ...own, scope: `${process.platform} ${own.hostname}` }
  try {
    // This /proc may belong to another PID namespace.
    if (readlinkSync('/proc/self') !== `${own.pid}`) return own
    // An asynchronous read would describe a thread of the pool.
    const { tid, start } = readThread('thread-self')
    const bootId = readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim()
    // Time namespaces shift start times, and exist since Linux 5.6.
    const namespaces = [readlinkSync('/proc/self/ns/pid'), attempt(() => readlinkSync('/proc/self/ns/time')).result]
    return { ...own, scope: [own.hostname, bootId, ...namespaces].join(' '), tid, start }
  } catch {
    return own
  }
}

/** Returns undefined without evidence. The members of the claim come from a file, and may have any type. */
export function isAlive({ scope, pid, tid, start }: Partial<Identity>, claimPath: string): boolean | undefined {
  if (scope === undefined || scope !== getIdentity().scope || !isId(pid)) return undefined
  if (EXCLUSIVE_FLAG !== undefined) {
    const { error } = attempt(() => closeSync(openSync(claimPath + OPEN_SUFFIX, EXCLUSIVE_FLAG)))
    if (hasCode(error, 'EBUSY', 'EAGAIN')) return true
  } else if (isId(tid) && start !== undefined) {
    const { result: thread, error } = attempt(() => readThread(`${pid}/task/${tid}`))
    if (thread !== undefined) return thread.start === `${start}` && !thread.isZombie
    // The `hidepid` mount option hides whole processes, so a missing thread counts only if its process is visible.
    if (hasCode(error, 'ENOENT', 'ESRCH') && attempt(() => readThread(`${pid}`)).result !== undefined) return false
  }
  return hasCode(attempt(() => process.kill(pid, 0)).error, 'ESRCH') ? false : undefined
}

/** On Windows and macOS, keeps a file open to show that this thread is alive. Returns a function that closes it. */
export function openLivenessFile(claimPath: string): (() => void) | undefined {
  if (EXCLUSIVE_FLAG === undefined) return undefined
  // If the file system does not support that, the claim is a lease.
  const { result: fd } = attempt(() => openSync(claimPath + OPEN_SUFFIX, constants.O_CREAT | constants.O_RDWR | EXCLUSIVE_FLAG))
  return () => fd !== undefined && closeSync(fd)
}

/** See proc_pid_stat(5). The second field is the command name in parentheses, which may contain any character. */
function readThread(path: string): { tid: number; start: string; isZombie: boolean } {
  const text = readFileSync(`/proc/${path}/stat`, 'utf8')
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ')
  return { tid: Number.parseInt(text, 10), start: `${fields[19]}`, isZombie: fields[0] === 'Z' || fields[0] === 'X' }
}

function isId(value: unknown): value is number {
  return Number.isInteger(value) && (value as number) > 0
}

export function attempt<Result>(action: () => Result): { result?: Result; error?: unknown } {
  try {
    return { result: action() }
  } catch (error) {
    return { error }
  }
}
