/**
 * Derives the owner, group and mode of the store's files from their directory, so that every user who can write to the directory can lock,
 * regardless of who created a file and of that user's umask.
 *
 * Changes are best effort: only a file's owner and root may make them, and some file systems have no permissions. `access.ts` reports what
 * remains.
 */

import { chmodSync, closeSync, constants, fstatSync, lchownSync, lstatSync, openSync, type Stats, statSync } from 'node:fs'
import { basename, dirname } from 'node:path'
import { DATABASE_FILES } from './file-names.js'

export const STICKY = 0o1000
export const GROUP_WRITE = 0o020
export const OTHER_WRITE = 0o002
const OTHER_SEARCH = 0o001
const SETGID = 0o2000
const ACCESS_BITS = 0o777
/** Also the setuid, setgid and sticky bits. */
const ALL_BITS = 0o7777
const GROUP_ALL = 0o070
const OTHER_ALL = 0o007
const OWNER_READ_WRITE = 0o600
const GROUP_AND_OTHER_READ_WRITE = 0o066
/** The `open` flag of Linux for a descriptor that only identifies a file. Node.js does not export it. */
const O_PATH = 0o10000000

/** Gives a file that this process has just created the permissions of its directory. */
export function copyDirectoryPermissions(dir: string, file: string): void {
  setPermissions(file, dir, getFileMode)
}

/** Adds the permissions that the directory has gained since a file was created. It removes none, which an administrator may have added. */
export function extendPermissions(dir: string, file: string): void {
  setPermissions(file, dir, (stats, dirStats) => (stats.mode & ACCESS_BITS) | getFileMode(stats, dirStats))
}

/**
 * Opens a directory that this process has just created to the users who can write to its parent. They could replace it anyway, unless the
 * parent is sticky.
 */
export function inheritParentPermissions(dir: string): void {
  setPermissions(dir, dirname(dir), ({ mode, gid }, parent) => {
    let newMode = mode & ALL_BITS
    if (has(parent, STICKY)) return newMode

    const isInWritingGroup = has(parent, GROUP_WRITE) && gid === parent.gid
    if (isInWritingGroup) newMode |= SETGID | GROUP_ALL
    if (has(parent, OTHER_WRITE)) newMode |= GROUP_ALL | OTHER_ALL
    return newMode
  })
}

function getFileMode(file: Stats, dir: Stats): number {
  // A file has one owner and one group. If the directory's owner is not in the directory's group, one of the two can reach the file only
  // as "other". Root can reach any file.
  const hasDirOwner = file.uid === dir.uid
  const hasDirGroup = file.gid === dir.gid
  const excludesDirGroup = hasDirOwner && !hasDirGroup
  const mayExcludeDirOwner = hasDirGroup && !hasDirOwner && dir.uid !== 0
  const needsOtherAccess = has(dir, GROUP_WRITE) && (excludesDirGroup || mayExcludeDirOwner)

  // That access is safe only if the directory itself keeps all other users out.
  const keepsOthersOut = !has(dir, OTHER_SEARCH)
  if (needsOtherAccess && keepsOthersOut) return OWNER_READ_WRITE | GROUP_AND_OTHER_READ_WRITE
  return OWNER_READ_WRITE | (dir.mode & GROUP_AND_OTHER_READ_WRITE)
}

function has({ mode }: Stats, bit: number): boolean {
  return (mode & bit) !== 0
}

function setPermissions(path: string, dir: string, getMode: (stats: Stats, dirStats: Stats) => number): void {
  const uid = process.geteuid?.()
  if (uid === undefined) return
  try {
    const dirStats = statSync(dir)
    const before = lstatSync(path)
    const isRoot = uid === 0
    const mayChange = isRoot || before.uid === uid
    if (isLink(before) || !mayChange) return

    // In a sticky directory, fs.protected_regular lets users open only their own files and those of the directory's owner.
    const isProtectedDatabase = has(dirStats, STICKY) && DATABASE_FILES.includes(basename(path))
    const takesDirOwner = isRoot && (before.uid === 0 || isProtectedDatabase)
    const takesDirGroup = takesDirOwner || has(dirStats, GROUP_WRITE)
    const owner = takesDirOwner ? dirStats.uid : before.uid
    const group = takesDirGroup ? dirStats.gid : before.gid
    const isUnchanged = owner === before.uid && group === before.gid
    const stats = isUnchanged ? before : changeOwner(path, owner, group)

    const mode = getMode(stats, dirStats)
    if (mode !== (stats.mode & ALL_BITS)) changeMode(path, mode)
  } catch {
    // The file was deleted in the meantime, or its permissions cannot be changed.
  }
}

/** Another user of the directory could point a symbolic or hard link at any file. */
function isLink(stats: Stats): boolean {
  return stats.isSymbolicLink() || (!stats.isDirectory() && stats.nlink > 1)
}

function changeOwner(path: string, uid: number, gid: number): Stats {
  try {
    lchownSync(path, uid, gid)
  } catch {
    // This user is not a member of the group.
  }
  return lstatSync(path)
}

/** Like `lchmod`, which Linux lacks. `fchmod` is no substitute: closing an ordinary descriptor drops the process's locks on the file. */
function changeMode(path: string, mode: number): void {
  if (process.platform === 'linux' && tryChangeModeByDescriptor(path, mode)) return
  if (!isLink(lstatSync(path))) chmodSync(path, mode)
}

/** Returns false if /proc is not accessible, as under `node --permission`. */
function tryChangeModeByDescriptor(path: string, mode: number): boolean {
  // Other runtimes may drop the flag that they do not know, and open an ordinary descriptor.
  if ('Deno' in globalThis || 'Bun' in globalThis) return false
  const fd = openSync(path, O_PATH | constants.O_NOFOLLOW)
  try {
    if (!isLink(fstatSync(fd))) chmodSync(`/proc/self/fd/${fd}`, mode)
    return true
  } catch {
    return false
  } finally {
    closeSync(fd)
  }
}
