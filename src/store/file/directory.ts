/** Creates and checks the folder for locks, and explains what is wrong with it. */

import { accessSync, chmodSync, chownSync, constants, existsSync, mkdirSync, statfsSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { StoreFailure } from '../store.js'

/** Network file systems, by their type numbers. SQLite's locks are not reliable there, and processes can't see whether those elsewhere are alive. */
const REMOTE = new Map([
  [0x6969, 'NFS'],
  [0xff534d42, 'SMB'],
  [0xfe534d42, 'SMB'],
  [0x517b, 'SMB'],
  [0x5346414f, 'AFS'],
  [0x00c36400, 'Ceph'],
  [0x0bd00bd0, 'Lustre'],
])

/** File systems by which a container or virtual machine sees folders of its host: FUSE and virtiofs, 9P, VirtualBox, VMware. */
const SHARED = new Set([0x65735546, 0x01021997, 0x786f4256, 0xbacbacbc])

/** `shared`: another operating system on the same machine may use the folder too. */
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

/** Makes an error of the system or of SQLite say what to do. */
export function translateFileError(folder: string, error: unknown): StoreFailure {
  if (error instanceof StoreFailure) return error
  const told = error instanceof Error ? error.message : String(error)
  const message = /readonly|unable to open/i.test(told) ? (whyNoWriting(folder) ?? told) : told
  const remedy = REMEDIES.find(([cause]) => cause.test(message))?.[1]
  const isPassing = /ENOSPC|EDQUOT|full/i.test(message)
  const text = remedy === undefined ? message : `${remedy} (${message})`
  return new StoreFailure(isPassing ? 'unreachable' : 'refused', `locks in ${folder}: ${text}`, error)
}

/** The system's reason why the folder can't be written to, which SQLite does not pass on. */
function whyNoWriting(folder: string): string | undefined {
  try {
    accessSync(folder, constants.W_OK)
    return undefined
  } catch (error) {
    return (error as Error).message
  }
}

/** Creates the folder if it is missing. @throws StoreFailure it is a file, or on another machine */
export function prepareDirectory(folder: string): DirectoryKind {
  const isMade = makeFolder(folder)
  if (!statSync(folder).isDirectory())
    throw new StoreFailure('refused', `locks in ${folder}: it is a file. Locks need a folder of their own`)
  const { type } = statfsSync(folder)
  const remote = folder.startsWith('\\\\') ? 'a network path' : REMOTE.get(type)
  if (remote !== undefined) {
    throw new StoreFailure(
      'refused',
      `locks in ${folder}: it is on another machine, by ${remote}, and processes here can’t exclude others there. Use a local folder, or a server`,
    )
  }
  // The folder is often in a project, and does not belong in its repository.
  if (isMade) writeFileSync(join(folder, '.gitignore'), '*\n')
  return SHARED.has(type) ? 'shared' : 'local'
}

/** Returns whether it was missing. Node's own option `recursive` hangs where the system denies that an existing folder exists, as in /proc. */
function makeFolder(folder: string): boolean {
  if (existsSync(folder)) return false
  const parent = dirname(folder)
  if (parent !== folder) makeFolder(parent)
  try {
    mkdirSync(folder)
  } catch (error) {
    // Another process may have been faster.
    if (!existsSync(folder)) throw error
  }
  return true
}

/** Gives a file the rights of its folder, so that whoever may write there can lock, even if root created the file. */
export function copyDirectoryPermissions(folder: string, file: string): void {
  const { mode, uid, gid } = statSync(folder)
  const own = process.getuid?.()
  if (own === undefined) return
  try {
    chmodSync(file, mode & 0o666)
    chownSync(file, own === 0 ? uid : own, gid)
  } catch {
    // The file can't be given to the folder's group: then only the mode applies.
  }
}
