/** Finds the file or directory that keeps this user from using a lock directory. It opens no file, which would drop SQLite's locks. */

import { accessSync, constants, lstatSync, readdirSync, readFileSync, type Stats, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { wallMs } from '../../../util/time/native-timers.js'
import { getErrorCode } from '../error-codes.js'
import { getCreateRemedy, getGrantRemedy, getSearchRemedy, getStickyRemedy, type User } from './access-remedies.js'
import { DATABASE_FILE, DATABASE_FILES, filterProcessFiles } from './file-names.js'
import { GROUP_WRITE, OTHER_WRITE, STICKY } from './permissions.js'

const { R_OK, W_OK, X_OK } = constants
/** How long after creating a file a process may take to set its permissions. */
const CREATION_GRACE_MS = 1_000

export interface AccessProblem {
  /** Names the file. */
  readonly what: string
  /** Ends with a shell command. */
  readonly remedy: string
  /** Whether another process has just created the file, and may be about to set its permissions. */
  readonly mayResolve?: boolean
}

/** Checks the directory, which need not exist, and the database. Returns undefined on Windows, which has no POSIX permissions. */
export function findAccessProblem(dir: string): AccessProblem | undefined {
  const user = getUser()
  return user && (checkDirectory(dir, user) ?? checkFiles(dir, DATABASE_FILES, user))
}

/** Checks the liveness files and sockets of other processes. The directory must be accessible. */
export function findProcessFileProblem(dir: string): AccessProblem | undefined {
  const user = getUser()
  return user && checkFiles(dir, filterProcessFiles(readdirSync(dir)), user)
}

/** Returns the path or, if it is missing or inaccessible, its nearest ancestor that is not. */
export function findExistingPath(path: string): { path: string; stats: Stats } {
  try {
    return { path, stats: statSync(path) }
  } catch (error) {
    if (dirname(path) === path) throw error
    return findExistingPath(dirname(path))
  }
}

function getUser(): User | undefined {
  try {
    const [uid, gid] = [process.geteuid?.(), process.getegid?.()]
    return uid === undefined || gid === undefined ? undefined : { uid, gid, groups: [gid, ...(process.getgroups?.() ?? [])] }
  } catch {
    // Deno was started without --allow-sys.
    return undefined
  }
}

function checkDirectory(dir: string, user: User): AccessProblem | undefined {
  const { path, stats } = findExistingPath(dir)
  if (!stats.isDirectory() || !isDenied(path, stats, path === dir ? R_OK | W_OK | X_OK : W_OK | X_OK, user)) return undefined
  const parent = findExistingPath(dirname(path))
  const mayResolve = isNew(stats) && !(parent.stats.mode & STICKY) && !isDenied(parent.path, parent.stats, W_OK, user)
  if (path !== dir && isDenied(path, stats, X_OK, user)) {
    return { what: describeDenial(path, stats, 'search', user), remedy: getSearchRemedy(path, stats, dir, user), mayResolve }
  }
  const remedy = path === dir ? getGrantRemedy(dir, stats, user, false) : getCreateRemedy(dir, user)
  return { what: describeDenial(path, stats, 'write', user), remedy, mayResolve }
}

function checkFiles(dir: string, names: readonly string[], user: User): AccessProblem | undefined {
  const { path: existing, stats: dirStats } = findExistingPath(dir)
  if (existing !== dir || !dirStats.isDirectory()) return undefined

  for (const name of names) {
    const path = join(dir, name)
    const stats = lstatSync(path, { throwIfNoEntry: false })
    if (stats === undefined) continue

    const isDatabaseFile = DATABASE_FILES.includes(name)
    // SQLite would follow a symbolic link, which another user could point at any file.
    if (isDatabaseFile && !stats.isFile()) return { what: `${path} is not a regular file`, remedy: 'Remove it, or use another directory' }
    // Any other link points to a socket outside the directory. A process that cannot access that socket has it moved into the directory.
    if (stats.isSymbolicLink()) continue

    if (isDatabaseFile && isProtected(stats, dirStats, user)) {
      const what = `${path} belongs to user ${stats.uid}, and fs.protected_regular denies other users access to it in a sticky directory`
      return { what, remedy: getStickyRemedy(dir, dirStats, user) }
    }
    if (isDenied(path, stats, R_OK | W_OK, user)) {
      const mayResolve = name !== DATABASE_FILE && isNew(stats)
      return { what: describeDenial(path, stats, 'write', user), remedy: getGrantRemedy(dir, dirStats, user, true), mayResolve }
    }
  }
  return undefined
}

function describeDenial(path: string, { uid, gid, mode }: Stats, permission: string, user: User): string {
  return `user ${user.uid} has no ${permission} permission for ${path} (owner ${uid}, group ${gid}, mode ${(mode & 0o7777).toString(8)})`
}

/** The mode does not show ACLs, so `access` decides. If that is unreliable, any access that the mode leaves possible is assumed. */
function isDenied(path: string, stats: Stats, access: number, { uid }: User): boolean {
  // `access` checks the real instead of the effective user, and Deno's ignores groups.
  const isReliable = process.getuid?.() === uid && !('Deno' in globalThis)
  const possible = stats.uid === uid ? stats.mode >> 6 : (stats.mode >> 3) | stats.mode
  if (uid === 0 || (!isReliable && (possible & access) === access)) return false
  try {
    accessSync(path, access)
    return false
  } catch (error) {
    return getErrorCode(error) === 'EACCES'
  }
}

/** SQLite opens its files with `O_CREAT`, which Linux can deny for another user's file in a sticky directory, even to root. */
function isProtected(file: Stats, dir: Stats, user: User): boolean {
  if (!(dir.mode & STICKY) || file.uid === dir.uid || file.uid === user.uid) return false
  const level = readProtectionLevel()
  return (level >= 1 && (dir.mode & OTHER_WRITE) !== 0) || (level >= 2 && (dir.mode & GROUP_WRITE) !== 0)
}

function readProtectionLevel(): number {
  try {
    return Number(readFileSync('/proc/sys/fs/protected_regular', 'utf8'))
  } catch (error) {
    // Older kernels let only root read the setting. systemd sets it to at least 1.
    return getErrorCode(error) === 'EACCES' ? 1 : 0
  }
}

function isNew({ birthtimeMs, ctimeMs }: Stats): boolean {
  return Math.abs(wallMs() - (birthtimeMs || ctimeMs)) < CREATION_GRACE_MS
}
