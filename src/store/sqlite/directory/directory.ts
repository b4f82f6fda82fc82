/** Validates and creates the lock directory of the SQLite store. */

import { existsSync, mkdirSync, rmdirSync, writeFileSync } from 'node:fs'
import { dirname, extname, join } from 'node:path'
import type { Warnings } from '../../../warnings.js'
import { getSqliteDriver } from '../driver.js'
import { findAccessProblem, findExistingPath } from './access.js'
import { createAccessError, createDirectoryFailure } from './failures.js'
import { DATABASE_FILE, FILE_PATTERNS } from './file-names.js'
import { getNetworkFileSystem, isHostMount } from './file-system-type.js'
import { copyDirectoryPermissions, inheritParentPermissions } from './permissions.js'

/** `shared` means that another operating system on the same machine may also use the directory. */
export type DirectoryKind = 'local' | 'shared'

const LOCKING_A_FILE = 'To lock a file, use a dedicated directory such as file:.locks, and lockNameForPath(path) as the lock name'

/** Creates the directory if it is missing, after all checks that do not need it. @throws StoreFailure it cannot be used */
export function prepareDirectory(dir: string, warnings: Warnings): DirectoryKind {
  const { path: existing, stats } = findExistingPath(dir)
  if (existing === dir && !stats.isDirectory()) {
    throw createDirectoryFailure('refused', dir, `the path is a file, but the URL must name a directory. ${LOCKING_A_FILE}`)
  }
  const kind = checkFileSystem(dir, existing)
  getSqliteDriver()
  warnAboutLockFileName(dir, warnings)
  if (existing === dir) return kind
  const problem = findAccessProblem(dir)
  if (problem !== undefined) throw createAccessError(dir, problem)
  if (createDirectories(dir)) writeGitignore(dir)
  return kind
}

/** @param existing the directory or its nearest existing ancestor */
function checkFileSystem(dir: string, existing: string): DirectoryKind {
  const remote = getNetworkFileSystem(existing)
  if (remote !== undefined) {
    const reason = `the directory is on a network file system (${remote}), where locks cannot exclude processes on other machines`
    throw createDirectoryFailure('refused', dir, `${reason}. Use a local directory, or a server store`)
  }
  return isHostMount(existing) ? 'shared' : 'local'
}

/** Only a warning: the locks in such a directory are as safe as in any other, and a deploy may create it anew on each machine. */
function warnAboutLockFileName(dir: string, warnings: Warnings): void {
  if (extname(dir) !== '.lock' || existsSync(join(dir, DATABASE_FILE))) return
  const effect = 'It becomes a permanent directory for all locks, and blocks programs that use this path as their lock file'
  warnings.warnOnce('DIRECTORY_NAME', `The file: URL names ${dir}, which looks like a lock file. ${effect}. ${LOCKING_A_FILE}`)
}

/** Returns whether this process created the directory. A recursive `mkdirSync` hangs on ENOENT under an existing parent, as in /proc. */
function createDirectories(dir: string): boolean {
  const missing: string[] = []
  for (let path = dir; !existsSync(path) && dirname(path) !== path; path = dirname(path)) missing.unshift(path)
  const created: string[] = []
  for (const path of missing) {
    try {
      mkdirSync(path)
      created.unshift(path)
      inheritParentPermissions(path)
    } catch (error) {
      // Another process may have created it first.
      if (existsSync(path)) continue
      removeEmptyDirectories(created)
      throw error
    }
  }
  return created[0] === dir
}

function removeEmptyDirectories(paths: readonly string[]): void {
  try {
    for (const path of paths) rmdirSync(path)
  } catch {
    // Another process is using the directory.
  }
}

/** The directory is often inside a project. Only the store's files are ignored, because the user may keep others there. */
function writeGitignore(dir: string): void {
  const file = join(dir, '.gitignore')
  try {
    writeFileSync(file, ['.gitignore', ...FILE_PATTERNS].map((pattern) => `/${pattern}\n`).join(''), { flag: 'wx' })
    copyDirectoryPermissions(dir, file)
  } catch {
    // Locking works without it.
  }
}
