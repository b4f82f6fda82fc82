/** The `doctor` checks for the SQLite store and its directory. */

import { realpathSync, statfsSync, statSync } from 'node:fs'
import { sep } from 'node:path'
import type { Locksmith } from '../../../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../../../options/locksmith.js'
import { countProcesses, type ProcessCounts, readDatabaseInfo, type SqliteDatabaseInfo } from '../../../../store/sqlite/diagnostics.js'
import { findProcessFileProblem } from '../../../../store/sqlite/directory/access.js'
import { readProcFile } from '../../../../util/process/proc-file.js'
import { type Finding, note, unchecked, warning } from '../finding.js'
import { measureLatency } from '../latency.js'
import { checkAcquire, checkStuckLocks } from '../locks.js'

const MEGABYTE = 1_000_000
/** A lock needs only a few kilobytes, but other programs on the disk need more. */
const MIN_FREE_BYTES = 20 * MEGABYTE
const NO_PROCESSES: ProcessCounts = { alive: 0, killed: 0 }
const SLOW_WAKEUP = warning(
  'waiters are not notified of a release',
  'Waiters poll once per second, so they acquire a lock up to a second late.',
  'Use a directory that supports Unix domain sockets. Some directories that are shared with a container do not.',
)

export async function checkSqliteStore(locksmith: Locksmith, dir: string, options: LocksmithOptions): Promise<Finding[]> {
  // Count before acquiring a lock, which deletes the liveness files of killed processes.
  const processes = isDirectory(dir) ? tryCountProcesses(dir) : NO_PROCESSES
  const acquireFindings = await checkAcquire(locksmith, 'Fix the error above, then run doctor again.', 'docs/sqlite.md')
  // If the directory still does not exist, the acquire failed, and its finding has the reason.
  if (!isDirectory(dir)) return acquireFindings
  const dirFindings = [describeLocation(dir), describePermissions(dir), checkDiskSpace(dir)]
  if (acquireFindings.some(({ level }) => level === 'problem')) return [...dirFindings, ...acquireFindings]
  return [
    ...dirFindings,
    ...describeDatabase(readDatabaseInfo(dir)),
    ...describeProcesses(processes),
    ...checkProcessFiles(dir),
    ...acquireFindings,
    ...(await measureLatency(locksmith, options, SLOW_WAKEUP)),
    ...(await checkStuckLocks(locksmith, options)),
  ]
}

/** Returns undefined if the directory is unreadable. */
function tryCountProcesses(dir: string): ProcessCounts | undefined {
  try {
    return countProcesses(dir)
  } catch {
    return undefined
  }
}

function isDirectory(path: string): boolean {
  try {
    return statSync(path).isDirectory()
  } catch {
    return false
  }
}

function describeLocation(dir: string): Finding {
  // Only the native function accepts a `\\?\` path.
  const realPath = realpathSync.native(dir)
  const target = realPath === dir ? '' : `, which resolves to ${realPath}`
  return note(`the lock directory is ${dir}${target}`)
}

function describePermissions(dir: string): Finding {
  const { uid, mode } = statSync(dir)
  const ownUid = process.getuid?.()
  // Windows uses ACLs, which Node.js does not expose.
  if (ownUid === undefined) return note('directory permissions are managed by Windows ACLs')
  const owner = uid === ownUid ? 'the current user' : `user ${uid}`
  return note(`the directory is owned by ${owner} and has mode ${(mode & 0o7777).toString(8)}`)
}

/** The test lock shows whether the directory and the database are accessible, but does not need the files of other processes. */
function checkProcessFiles(dir: string): Finding[] {
  const found = findProcessFileProblem(dir)
  if (found === undefined) return []
  return [warning(found.what, "This user's processes may not notice when that process releases a lock or exits.", found.remedy)]
}

function checkDiskSpace(dir: string): Finding {
  const { bavail, bsize } = statfsSync(dir)
  const freeBytes = bavail * bsize
  const type = getFileSystemType(realpathSync.native(dir))
  const summary = `the file system${type === undefined ? '' : ` (${type})`} has ${formatBytes(freeBytes)} free`
  if (freeBytes >= MIN_FREE_BYTES) return note(summary)
  const risk = 'If the disk fills up, no lock can be acquired. Held locks remain held.'
  return warning(summary, risk, 'Free up disk space, or use another directory.')
}

/** Returns the file system type, such as `ext4`, or undefined if it is unknown, as on systems other than Linux. */
function getFileSystemType(path: string): string | undefined {
  const ancestors = readProcFile('self/mounts')
    .split('\n')
    .map((line) => line.split(' '))
    // Spaces in paths are escaped in octal, as `\040`.
    .map(([, mountPoint = '', type]) => ({
      mountPoint: mountPoint.replace(/\\(\d{3})/g, (_, code) => String.fromCharCode(Number.parseInt(code, 8))),
      type,
    }))
    .filter(({ mountPoint }) => mountPoint !== '' && `${path}${sep}`.startsWith(mountPoint === sep ? mountPoint : mountPoint + sep))
  // Of several mounts on one mount point, the last is visible.
  return ancestors.sort((a, b) => a.mountPoint.length - b.mountPoint.length).at(-1)?.type
}

function describeProcesses(processes: ProcessCounts | undefined): Finding[] {
  if (processes === undefined)
    return [unchecked('which processes use the directory', 'Unintended processes may be using it.', 'Grant this user read access to it.')]
  const { alive, killed } = processes
  const usage = note(`${alive || 'no'} other ${alive > 1 ? 'processes are' : 'process is'} using the directory`)
  if (killed === 0) return [usage]
  const text = killed === 1 ? '1 process was killed, and its locks are free' : `${killed} processes were killed, and their locks are free`
  return [usage, note(text)]
}

function describeDatabase({ sqlite, format, usesWal }: SqliteDatabaseInfo): Finding[] {
  const version = note(`the store is SQLite ${sqlite}, database format ${format}`)
  return usesWal
    ? [version]
    : [version, note('the directory is shared with another system, such as the container host, which makes locking slower')]
}

function formatBytes(bytes: number): string {
  return bytes < 1_000 * MEGABYTE ? `${Math.floor(bytes / MEGABYTE)} MB` : `${Math.floor(bytes / MEGABYTE / 1_000)} GB`
}
