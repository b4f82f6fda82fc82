/** The `doctor` checks for the SQLite store and its directory. */

import { readFileSync, realpathSync, statfsSync, statSync } from 'node:fs'
import { sep } from 'node:path'
import type { Locksmith } from '../../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../../options/locksmith.js'
import { countProcesses, type ProcessCounts, readDatabaseInfo, type SqliteDatabaseInfo } from '../../../store/file/diagnostics.js'
import { type Finding, note, unchecked, warning } from './finding.js'
import { measureLatency } from './latency.js'
import { checkAbandonedLocks, checkAcquire } from './locks.js'

const MEGABYTE = 1_000_000
/** A lock needs only a few kilobytes, but other programs on the disk need more. */
const MIN_FREE_BYTES = 20 * MEGABYTE
const NO_PROCESSES: ProcessCounts = { alive: 0, killed: 0 }
const SLOW_WAKEUP = warning(
  'whoever waits is not woken',
  'Whoever waits asks once a second, and enters so much later.',
  'Sockets may not work in this folder, as in some that are shared with a container. Choose one that is not.',
)

export async function checkFileStore(locksmith: Locksmith, dir: string, options: LocksmithOptions): Promise<Finding[]> {
  const existed = isDirectory(dir)
  // Count before acquiring a lock, which deletes the liveness files of killed processes.
  const processes = existed ? tryCountProcesses(dir) : NO_PROCESSES
  const acquireFindings = await checkAcquire(locksmith, 'The message says what to do.')
  // If the directory still does not exist, the acquire failed, and its finding has the reason.
  if (!isDirectory(dir)) return acquireFindings
  const dirFindings = [describeLocation(dir, existed), describePermissions(dir), checkDiskSpace(dir)]
  if (acquireFindings.some(({ level }) => level === 'problem')) return [...dirFindings, ...acquireFindings]
  return [
    ...dirFindings,
    ...describeDatabase(readDatabaseInfo(dir)),
    ...describeProcesses(processes),
    ...acquireFindings,
    ...(await measureLatency(locksmith, options, SLOW_WAKEUP)),
    ...(await checkAbandonedLocks(locksmith)),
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

function describeLocation(dir: string, existed: boolean): Finding {
  const realPath = realpathSync(dir)
  const target = realPath === dir ? '' : `, which leads to ${realPath}`
  return note(`locks are in the folder ${dir}${target}${existed ? '' : '. It was missing, and has been made'}`)
}

function describePermissions(dir: string): Finding {
  const { uid, mode } = statSync(dir)
  const ownUid = process.getuid?.()
  // Windows uses ACLs, which Node.js does not expose.
  if (ownUid === undefined) return note('its rights are those of Windows')
  return note(`it belongs to ${uid === ownUid ? 'this user' : `user ${uid}`}, and its rights are ${(mode & 0o7777).toString(8)}`)
}

function checkDiskSpace(dir: string): Finding {
  const { bavail, bsize } = statfsSync(dir)
  const freeBytes = bavail * bsize
  const type = getFileSystemType(realpathSync(dir))
  const summary = `${type === undefined ? 'its disk' : `its file system is ${type}, and`} has ${formatBytes(freeBytes)} free`
  if (freeBytes >= MIN_FREE_BYTES) return note(summary)
  return warning(summary, 'On a full disk nobody gets a lock. What is held stays held.', 'Make room there, or choose another folder.')
}

/** Returns the file system type, such as `ext4`, or undefined if it is unknown, as on systems other than Linux. */
function getFileSystemType(path: string): string | undefined {
  try {
    const mounts = readFileSync('/proc/self/mounts', 'utf8')
      .split('\n')
      .map((line) => line.split(' '))
      // Spaces in paths are escaped in octal, as `\040`.
      .map(([, mountPoint = '', type]) => ({
        mountPoint: mountPoint.replace(/\\(\d{3})/g, (_, code) => String.fromCharCode(Number.parseInt(code, 8))),
        type,
      }))
    const ancestors = mounts.filter(
      ({ mountPoint }) => mountPoint !== '' && `${path}${sep}`.startsWith(mountPoint === sep ? mountPoint : mountPoint + sep),
    )
    // Of several mounts on one mount point, the last is visible.
    return ancestors.reduce((best, mount) => (mount.mountPoint.length >= best.mountPoint.length ? mount : best), {
      mountPoint: '',
      type: undefined as string | undefined,
    }).type
  } catch {
    return undefined
  }
}

function describeProcesses(processes: ProcessCounts | undefined): Finding[] {
  if (processes === undefined)
    return [unchecked('who uses it', 'Others may lock there who are not meant to.', 'Let this user read the folder.')]
  const { alive, killed } = processes
  const usage = note(alive === 0 ? 'nobody else uses it now' : `${alive} ${alive === 1 ? 'other uses' : 'others use'} it now`)
  if (killed === 0) return [usage]
  return [
    usage,
    note(killed === 1 ? '1 process was killed: what it held is free' : `${killed} processes were killed: what they held is free`),
  ]
}

function describeDatabase({ sqlite, format, usesWal }: SqliteDatabaseInfo): Finding[] {
  const version = note(`SQLite ${sqlite} keeps the locks, in format ${format}`)
  return usesWal
    ? [version]
    : [version, note('the folder is shared with another system, such as the host of this container: locks take longer')]
}

function formatBytes(bytes: number): string {
  return bytes < 1_000 * MEGABYTE ? `${Math.floor(bytes / MEGABYTE)} MB` : `${Math.floor(bytes / MEGABYTE / 1_000)} GB`
}
