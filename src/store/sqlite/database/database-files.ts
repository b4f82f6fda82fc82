/**
 * Opens the database so that its files stay accessible to all users of the directory.
 *
 * SQLite creates its journal files with the primary group of whichever process needs them first. It opens a file read-only if it cannot
 * write to it, and even then creates journal files, which can lock out the other users.
 */

import { randomBytes } from 'node:crypto'
import { existsSync, linkSync, readdirSync, statSync, writeFileSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { findAccessProblem } from '../directory/access.js'
import type { DirectoryKind } from '../directory/directory.js'
import { createAccessError, isAccessError } from '../directory/failures.js'
import { DATABASE_FILE, DATABASE_FILES, filterProcessFiles } from '../directory/file-names.js'
import { copyDirectoryPermissions, extendPermissions, GROUP_WRITE, OTHER_WRITE } from '../directory/permissions.js'
import { tryRemoveFile } from '../directory/remove-file.js'

/** An attempt fails if another user's SQLite creates a journal file between the check and the open. */
const MAX_ATTEMPTS = 3

/** Calls `open`, unless this user cannot write to the files. @throws the error of {@link createAccessError} */
export function openSharedDatabase<Database>(dir: string, kind: DirectoryKind, open: () => Database): Database {
  for (let attempt = 1; ; attempt++) {
    checkAccess(dir)
    const hasOtherUsers = isWritableByOthers(dir)
    for (const suffix of getSuffixesToCreate(kind, hasOtherUsers)) createFile(dir, DATABASE_FILE + suffix)

    try {
      const database = open()
      if (hasOtherUsers) shareFiles(dir)
      return database
    } catch (error) {
      if (!isAccessError(error) || attempt === MAX_ATTEMPTS) throw error
    }
  }
}

/** If other users share the directory, the mutex and journal files are created in advance too, with permissions that admit them. */
function getSuffixesToCreate(kind: DirectoryKind, hasOtherUsers: boolean): readonly string[] {
  if (!hasOtherUsers) return ['']
  return kind === 'shared' ? ['', '-mutex', '-journal'] : ['', '-mutex', '-wal', '-shm']
}

function checkAccess(dir: string): void {
  if (findAccessProblem(dir) === undefined) return
  // Root may be able to fix the problem. Two users who each created one of the files would otherwise block each other.
  shareFiles(dir)
  const problem = findAccessProblem(dir)
  if (problem !== undefined) throw createAccessError(dir, problem)
}

function isWritableByOthers(dir: string): boolean {
  const { mode, uid } = statSync(dir)
  return process.geteuid !== undefined && ((mode & (GROUP_WRITE | OTHER_WRITE)) !== 0 || uid !== process.geteuid())
}

/** Creates an empty file that has its final permissions from the moment that other processes can see it. */
function createFile(dir: string, name: string): void {
  const path = join(dir, name)
  if (process.geteuid === undefined || existsSync(path)) return
  const temporary = `${path}.${randomBytes(6).toString('hex')}`
  try {
    writeFileSync(temporary, '', { flag: 'wx' })
    copyDirectoryPermissions(dir, temporary)
    linkSync(temporary, path)
  } catch {
    // Another process was first, or the file system has no hard links. SQLite creates a missing file, or reports why it cannot.
  }
  tryRemoveFile(temporary)
}

/** Includes the files of running and killed processes, because the directory may have been opened to more users since they started. */
function shareFiles(dir: string): void {
  for (const name of [...DATABASE_FILES, ...listProcessFiles(dir)]) extendPermissions(dir, join(dir, name))
}

function listProcessFiles(dir: string): string[] {
  try {
    return filterProcessFiles(readdirSync(dir))
  } catch {
    return []
  }
}

/** Flushes the committed transactions to disk. SQLite does that only at a checkpoint. It has no POSIX lock on the WAL that this could drop. */
export async function syncWal(dir: string): Promise<void> {
  try {
    const wal = await open(join(dir, `${DATABASE_FILE}-wal`), 'r+')
    await wal.datasync().finally(() => wal.close())
  } catch {
    // Without a WAL, SQLite has flushed the commit. After any other error, the commit still stands.
  }
}
