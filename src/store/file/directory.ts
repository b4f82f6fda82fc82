/** Creates and validates the lock directory of the SQLite store, and translates file system errors into actionable messages. */

import { accessSync, chmodSync, chownSync, constants, existsSync, mkdirSync, statfsSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { StoreFailure } from '../store.js'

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
  [/EROFS/, 'it can only be read. Choose another folder'],
  [/EACCES|EPERM|readonly|unable to open/i, 'this user may not write there. Choose another folder, or have its owner grant that'],
  [/ENOTDIR|EEXIST/, 'a part of the path is a file. Locks need a folder of their own'],
  [/ENOENT/, 'it is not there and can’t be made: a part of the path leads nowhere'],
  [/ENOSPC|EDQUOT|full/i, 'the disk is full. What is held stays held'],
  [
    /not a database|malformed/i,
    'locks.db in it is damaged, or of another program. Stop all that lock there, delete it, and start them again',
  ],
]

/** Converts a system or SQLite error to a StoreFailure whose message says how to fix it. */
export function translateFileError(dir: string, error: unknown): StoreFailure {
  if (error instanceof StoreFailure) return error
  const originalMessage = error instanceof Error ? error.message : String(error)
  const message = /readonly|unable to open/i.test(originalMessage) ? (getWriteAccessError(dir) ?? originalMessage) : originalMessage
  const remedy = REMEDIES.find(([cause]) => cause.test(message))?.[1]
  const isTransient = /ENOSPC|EDQUOT|full/i.test(message)
  const text = remedy === undefined ? message : `${remedy} (${message})`
  return new StoreFailure(isTransient ? 'unreachable' : 'refused', `locks in ${dir}: ${text}`, error)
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
  if (!statSync(dir).isDirectory()) throw new StoreFailure('refused', `locks in ${dir}: it is a file. Locks need a folder of their own`)
  const { type } = statfsSync(dir)
  const remote = dir.startsWith('\\\\') ? 'a network path' : NETWORK_FS_TYPES.get(type)
  if (remote !== undefined) {
    throw new StoreFailure(
      'refused',
      `locks in ${dir}: it is on another machine, by ${remote}, and processes here can’t exclude others there. Use a local folder, or a server`,
    )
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
