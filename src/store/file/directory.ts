/** Creates and validates the lock directory of the SQLite store, and translates file system errors into actionable messages. */

import { accessSync, chmodSync, chownSync, constants, existsSync, mkdirSync, statfsSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { StoreFailure, type StoreFailureKind } from '../store.js'

/** Network file systems, by `statfs` type. SQLite's locks are unreliable there, and remote processes cannot be checked for liveness. */
const NETWORK_FS_TYPES = new Map([
  [0x6969, 'NFS'],
  [0xff534d42, 'SMB'],
  [0xfe534d42, 'SMB'],
  [0x517b, 'SMB'],
  [0x5346414f, 'AFS'],
  [0x00c36400, 'Ceph'],
  [0x0bd00bd0, 'Lustre'],
])

/** File systems that mount a host directory into a container or virtual machine: FUSE and virtiofs, 9P, VirtualBox, VMware. */
const HOST_MOUNT_FS_TYPES = new Set([0x65735546, 0x01021997, 0x786f4256, 0xbacbacbc])

/** `shared` means that another operating system on the same machine may also use the directory. */
export type DirectoryKind = 'local' | 'shared'

const REMEDIES: readonly (readonly [RegExp, string])[] = [
  [/EROFS/, 'the file system is read-only. Use another directory'],
  [
    /EACCES|EPERM|readonly|unable to open/i,
    'this user has no write permission. Use another directory, or have its owner grant write access',
  ],
  [/ENOTDIR|EEXIST/, 'a component of the path is a file. Use a dedicated directory for locks'],
  [/ENOENT/, 'the directory does not exist and cannot be created. Check the path for broken symbolic links'],
  [/ENOSPC|EDQUOT|full/i, 'the disk is full. Held locks are not released. Free some disk space'],
  [
    /not a database|malformed/i,
    'locks.db is corrupt or not a SQLite database. Stop all processes that use it, delete it, and restart them',
  ],
]

export function createDirectoryFailure(kind: StoreFailureKind, dir: string, message: string, cause?: unknown): StoreFailure {
  return new StoreFailure(kind, `SQLite store at ${dir}: ${message}`, cause)
}

/** Converts a system or SQLite error to a StoreFailure whose message says how to fix it. */
export function translateFileError(dir: string, error: unknown): StoreFailure {
  if (error instanceof StoreFailure) return error
  const originalMessage = error instanceof Error ? error.message : String(error)
  const message = /readonly|unable to open/i.test(originalMessage) ? (getWriteAccessError(dir) ?? originalMessage) : originalMessage
  const remedy = REMEDIES.find(([cause]) => cause.test(message))?.[1]
  const isTransient = /ENOSPC|EDQUOT|full/i.test(message)
  const text = remedy === undefined ? message : `${remedy} (${message})`
  return createDirectoryFailure(isTransient ? 'unreachable' : 'refused', dir, text, error)
}

/** Returns the system's reason why the directory is not writable, which SQLite does not report. */
function getWriteAccessError(dir: string): string | undefined {
  try {
    accessSync(dir, constants.W_OK)
    return undefined
  } catch (error) {
    return (error as Error).message
  }
}

/** Creates the directory if it is missing. @throws StoreFailure the path is a file, or is on a network file system */
export function prepareDirectory(dir: string): DirectoryKind {
  const wasCreated = createDirectory(dir)
  if (!statSync(dir).isDirectory()) throw createDirectoryFailure('refused', dir, 'the path is a file. Use a dedicated directory for locks')
  const { type } = statfsSync(dir)
  const remote = dir.startsWith('\\\\') ? 'UNC path' : NETWORK_FS_TYPES.get(type)
  if (remote !== undefined) {
    const reason = `the directory is on a network file system (${remote}), where locks cannot exclude processes on other machines`
    throw createDirectoryFailure('refused', dir, `${reason}. Use a local directory, PostgreSQL or Redis`)
  }
  // The directory is often inside a project, and must stay out of version control.
  if (wasCreated) writeFileSync(join(dir, '.gitignore'), '*\n')
  return HOST_MOUNT_FS_TYPES.has(type) ? 'shared' : 'local'
}

/** Returns whether the directory was missing. A recursive `mkdirSync` hangs on ENOENT under an existing parent, as in /proc. */
function createDirectory(dir: string): boolean {
  if (existsSync(dir)) return false
  const parent = dirname(dir)
  if (parent !== dir) createDirectory(parent)
  try {
    mkdirSync(dir)
  } catch (error) {
    // Another process may have created it first.
    if (!existsSync(dir)) throw error
  }
  return true
}

/** Gives a file its directory's permissions, so that every user who can write to the directory can lock, even if root created the file. */
export function copyDirectoryPermissions(dir: string, file: string): void {
  const { mode, uid, gid } = statSync(dir)
  const processUid = process.getuid?.()
  if (processUid === undefined) return
  try {
    chmodSync(file, mode & 0o666)
    chownSync(file, processUid === 0 ? uid : processUid, gid)
  } catch {
    // The group cannot be changed to the directory's, so only the mode applies.
  }
}
