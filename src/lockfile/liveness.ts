/** Finds direct evidence that the hold behind a claim continues or has ended. These system calls bypass the `fs` option. */

import fs, { type Stats } from 'node:fs'
import { hostname, tmpdir } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { call, hasCode, NATIVE, orNull, retryOnce, type Steps } from './steps.js'

interface Identity {
  readonly pid: number
  readonly hostname: string
  /** Process IDs and start times are comparable only within one scope. Absent if it is unknown. */
  readonly scope?: string
  /** On Linux, the thread's ID and start time. A worker thread can be terminated while its process lives on. */
  readonly tid?: number
  readonly start?: string
}

/** The fields of {@link Identity.scope}. Only Linux has a boot ID. `environment` is its namespaces, or elsewhere the platform. */
type Scope = readonly [hostname?: string | undefined, bootId?: string | undefined, ...environment: (string | undefined)[]]

/** The members of a claim that {@link judge} uses. They come from a file, and may have any type. */
export interface Evidence extends Partial<Identity> {
  /** Where the claim was published. Version 3.1.0 records neither this nor a handle. */
  readonly dir?: string
  readonly handle?: Handle['name']
}

/** Something that is open for exactly as long as one hold lasts. */
export interface Handle {
  /** On Linux, a file descriptor of the claim's directory. On Windows, the directory that contains the `.open` file. */
  readonly name?: number | string | undefined
  close(claimPath: string): Steps<void>
}

/** `void`: the claim is a copy or a leftover, and says nothing about the lock. `unknown`: it is a lease. */
export type Verdict = 'alive' | 'dead' | 'void' | 'unknown'

/**
 * The flags with which the holder opens its `.open` file, and those that then fail. Node.js exports none of them: `UV_FS_O_TEMPORARY` and
 * `UV_FS_O_EXLOCK` on Windows, and `O_EXLOCK` and `O_SHLOCK`, each with `O_NONBLOCK`, on macOS.
 */
const FLAGS = ({ win32: [0x40, 0x10000000], darwin: [0x24, 0x14] } as Record<string, [hold: number, probe: number]>)[process.platform]
const OPEN_SUFFIX = '.open'

let identity: Identity | undefined
/** The last file descriptor that was found in `/proc`. Consecutive locks usually get the same one. */
let verifiedFd: number | undefined

export function getIdentity(): Identity {
  identity ??= readIdentity()
  return identity
}

function readIdentity(): Identity {
  const own = { pid: process.pid, hostname: hostname() }
  if (FLAGS) return { ...own, scope: `${process.platform} ${own.hostname}` }
  try {
    // This /proc may belong to another PID namespace.
    if (fs.readlinkSync('/proc/self') !== `${own.pid}`) return own
    // An asynchronous read would describe a thread of the pool.
    const { tid, start } = readThread('thread-self')
    const bootId = fs.readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim()
    // Time namespaces shift start times, and exist since Linux 5.6.
    const namespaces = [fs.readlinkSync('/proc/self/ns/pid'), attempt(() => fs.readlinkSync('/proc/self/ns/time')).result]
    return { ...own, scope: [own.hostname, bootId, ...namespaces].join(' '), tid, start }
  } catch {
    return own
  }
}

export function* judge(evidence: Evidence, claimPath: string, staleMs: number): Steps<Verdict> {
  const own = getIdentity()
  if (typeof evidence.scope !== 'string' || !own.scope) return 'unknown'
  if (evidence.scope === own.scope) return yield* judgeProcess(evidence, claimPath)
  const [hostname, bootId, ...environment] = parseScope(evidence.scope)
  const [ownHostname, ownBootId, ...ownEnvironment] = parseScope(own.scope)
  // The host name may have changed. Or this is a clone of that machine, so a missing process proves nothing.
  if (bootId === ownBootId && ownEnvironment.every((field, index) => field === environment[index]))
    return (yield* judgeProcess(evidence, claimPath)) === 'alive' ? 'alive' : 'unknown'
  return hostname === ownHostname && bootId !== ownBootId && (yield* orNull(isFromFuture(claimPath, staleMs))) ? 'dead' : 'unknown'
}

/** Splits a scope in the format that {@link readIdentity} writes on this platform. */
function parseScope(scope: string): Scope {
  const fields = scope.split(' ')
  const [platform, hostname] = fields
  return FLAGS ? [hostname, undefined, platform] : fields
}

/**
 * For a claim with this host name and another boot ID. If the clock has come back earlier after a reboot, the claim would not become stale.
 * A claim from before this boot proves nothing: a running container with the same name may have renewed it just before this one started.
 */
function* isFromFuture(claimPath: string, staleMs: number): Steps<boolean> {
  const { mtimeMs } = yield* call<Stats>('stat', claimPath)
  return mtimeMs > Date.now() + staleMs
}

function* judgeProcess({ pid, tid, start, dir, handle }: Evidence, claimPath: string): Steps<Verdict> {
  if (!isId(pid)) return 'unknown'
  if (hasCode(attempt(() => process.kill(pid, 0)).error, 'ESRCH')) return 'dead'
  const verdict = FLAGS ? yield* judgeOpenFile(claimPath, handle, FLAGS[1]) : judgeThread(pid, tid, start)
  if (verdict !== 'alive' || typeof dir !== 'string' || dir.includes('\0')) return verdict
  const found = yield* orNull(call<Stats>('stat', dirname(claimPath)), 'ENOENT')
  const isFound = (stats: Stats | null): boolean => found !== null && stats?.ino === found.ino && stats.dev === found.dev
  if (isId(handle)) {
    // A copy has another inode, and a renamed directory is no longer at the holder's path.
    const leadsHere = function* (link: string): Steps<boolean> {
      return isFound(yield* orNull(call<Stats>(`${NATIVE}stat`, `/proc/${pid}/${link}`), 'ENOENT'))
    }
    const isHeld = yield* orNull(
      retryOnce(function* () {
        return (yield* leadsHere(`fd/${handle}`)) && (yield* leadsHere(`root${dir}`))
      }),
    )
    if (isHeld !== null) return isHeld ? 'alive' : 'void'
  }
  // Those entries are hidden from other users. A path that leads elsewhere proves nothing, because the holder may have other mounts.
  return isFound(yield* orNull(call<Stats>('stat', dir), 'ENOENT', 'ENOTDIR', 'EACCES')) ? 'alive' : 'unknown'
}

function judgeThread(pid: number, tid: unknown, start: unknown): Verdict {
  if (!isId(tid) || start === undefined) return 'unknown'
  const { result: thread, error } = retry(() => readThread(`${pid}/task/${tid}`))
  if (thread) return thread.start === `${start}` && !thread.isZombie ? 'alive' : 'dead'
  if (!hasCode(error, 'ENOENT', 'ESRCH', 'EACCES', 'EPERM')) throw error
  // The `hidepid` mount option hides whole processes, so a missing thread counts only if its process is visible.
  return hasCode(error, 'ENOENT', 'ESRCH') && retry(() => readThread(`${pid}`)).result ? 'dead' : 'unknown'
}

function* judgeOpenFile(claimPath: string, handle: unknown, flags: number): Steps<Verdict> {
  try {
    // Not through `call`, which would retry on Windows.
    yield [`${NATIVE}close`, yield [`${NATIVE}open`, getOpenPath(claimPath, handle), flags]]
  } catch (error) {
    if (hasCode(error, 'EBUSY', 'EAGAIN')) return 'alive'
    if (handle !== undefined && hasCode(error, 'ENOENT')) return 'void'
  }
  return 'unknown'
}

/** Returns undefined if the system does not support it. */
export function* openHandle(claimPath: string): Steps<Handle | undefined> {
  if (FLAGS) return (yield* orNull(createOpenFile(claimPath, FLAGS[0]))) ?? undefined
  const dir = dirname(claimPath)
  const fd = getIdentity().scope ? yield* orNull(retryOnce(() => call<number>('open', dir, 'r'))) : null
  if (fd === null) return undefined
  // The runtime or the `fs` option may have numbers of its own.
  if (fd !== verifiedFd && retry(() => fs.readlinkSync(`/proc/self/fd/${fd}`)).result?.endsWith(basename(dir))) verifiedFd = fd
  return { name: fd === verifiedFd ? fd : undefined, close: () => call('close', fd) }
}

function* createOpenFile(claimPath: string, flags: number): Steps<Handle> {
  // Windows can neither rename nor delete a directory that contains an open file.
  const name = process.platform === 'win32' ? tmpdir() : undefined
  const fd = yield* call<number>(`${NATIVE}open`, getOpenPath(claimPath, name), fs.constants.O_CREAT | flags)
  return {
    name,
    *close(path) {
      yield* call(`${NATIVE}close`, fd)
      yield* call('unlink', getOpenPath(path, name))
    },
  }
}

function getOpenPath(claimPath: string, dir: unknown): string {
  return (typeof dir === 'string' ? join(dir, basename(claimPath)) : claimPath) + OPEN_SUFFIX
}

/** See proc_pid_stat(5). The second field is the command name in parentheses, which may contain any character. */
function readThread(path: string): { tid: number; start: string; isZombie: boolean } {
  const text = fs.readFileSync(`/proc/${path}/stat`, 'utf8')
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ')
  return { tid: Number.parseInt(text, 10), start: `${fields[19]}`, isZombie: fields[0] === 'Z' || fields[0] === 'X' }
}

function isId(value: unknown): value is number {
  return Number.isInteger(value) && (value as number) > 0
}

/** Repeats a failed system call once, because without its result, a claim that nobody holds would block until it is stale. */
function retry<Result>(action: () => Result): { result?: Result; error?: unknown } {
  const outcome = attempt(action)
  return outcome.error ? attempt(action) : outcome
}

export function attempt<Result>(action: () => Result): { result?: Result; error?: unknown } {
  try {
    return { result: action() }
  } catch (error) {
    return { error }
  }
}
