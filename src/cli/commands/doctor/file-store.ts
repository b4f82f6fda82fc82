/** Checks a folder of locks. */

import { readFileSync, realpathSync, statfsSync, statSync } from 'node:fs'
import { sep } from 'node:path'
import type { Locksmith } from '../../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../../options/locksmith.js'
import { countProcesses, type ProcessCounts, readDatabaseInfo, type SqliteDatabaseInfo } from '../../../store/file/diagnostics.js'
import { type Finding, note, unchecked, warning } from './finding.js'
import { measureLatency } from './latency.js'
import { checkAbandonedLocks, checkAcquire } from './locks.js'

const MEGABYTE = 1_000_000
/** A lock needs some kilobytes, but other programs on the disk need more. */
const LEAST_FREE_BYTES = 20 * MEGABYTE
const NOBODY: ProcessCounts = { alive: 0, killed: 0 }
const NOT_WOKEN = warning(
  'whoever waits is not woken',
  'Whoever waits asks once a second, and enters so much later.',
  'Sockets may not work in this folder, as in some that are shared with a container. Choose one that is not.',
)

export async function checkFileStore(locksmith: Locksmith, folder: string, options: LocksmithOptions): Promise<Finding[]> {
  const wasThere = isFolder(folder)
  // Before we lock anything, because that deletes what killed processes have left.
  const users = wasThere ? lookForUsers(folder) : NOBODY
  const tried = await checkAcquire(locksmith, 'The message says what to do.')
  // If there is still no folder, the lock has failed, and the finding says why.
  if (!isFolder(folder)) return tried
  const place = [placeOf(folder, wasThere), rightsOf(folder), diskOf(folder)]
  if (tried.some(({ level }) => level === 'problem')) return [...place, ...tried]
  return [
    ...place,
    ...showDatabase(readDatabaseInfo(folder)),
    ...showUsers(users),
    ...tried,
    ...(await measureLatency(locksmith, options, NOT_WOKEN)),
    ...(await checkAbandonedLocks(locksmith)),
  ]
}

/** Undefined: the folder can't be read. */
function lookForUsers(folder: string): ProcessCounts | undefined {
  try {
    return countProcesses(folder)
  } catch {
    return undefined
  }
}

function isFolder(path: string): boolean {
  try {
    return statSync(path).isDirectory()
  } catch {
    return false
  }
}

function placeOf(folder: string, wasThere: boolean): Finding {
  const real = realpathSync(folder)
  const target = real === folder ? '' : `, which leads to ${real}`
  return note(`locks are in the folder ${folder}${target}${wasThere ? '' : '. It was missing, and has been made'}`)
}

function rightsOf(folder: string): Finding {
  const { uid, mode } = statSync(folder)
  const own = process.getuid?.()
  // Windows has other rights, which Node.js does not show.
  if (own === undefined) return note('its rights are those of Windows')
  return note(`it belongs to ${uid === own ? 'this user' : `user ${uid}`}, and its rights are ${(mode & 0o7777).toString(8)}`)
}

function diskOf(folder: string): Finding {
  const { bavail, bsize } = statfsSync(folder)
  const free = bavail * bsize
  const type = fileSystemOf(realpathSync(folder))
  const what = `${type === undefined ? 'its disk' : `its file system is ${type}, and`} has ${showBytes(free)} free`
  if (free >= LEAST_FREE_BYTES) return note(what)
  return warning(what, 'On a full disk nobody gets a lock. What is held stays held.', 'Make room there, or choose another folder.')
}

/** The type of the file system, such as `ext4`. Undefined: it is not known, as outside Linux. */
function fileSystemOf(path: string): string | undefined {
  try {
    const mounts = readFileSync('/proc/self/mounts', 'utf8')
      .split('\n')
      .map((line) => line.split(' '))
      // Spaces in a path are written as octal numbers, such as `\040`.
      .map(([, at = '', type]) => ({ at: at.replace(/\\(\d{3})/g, (_, code) => String.fromCharCode(Number.parseInt(code, 8))), type }))
    const above = mounts.filter(({ at }) => at !== '' && `${path}${sep}`.startsWith(at === sep ? at : at + sep))
    // If several are mounted at one place, the last one is visible.
    return above.reduce((best, one) => (one.at.length >= best.at.length ? one : best), { at: '', type: undefined as string | undefined })
      .type
  } catch {
    return undefined
  }
}

function showUsers(users: ProcessCounts | undefined): Finding[] {
  if (users === undefined)
    return [unchecked('who uses it', 'Others may lock there who are not meant to.', 'Let this user read the folder.')]
  const { alive, killed } = users
  const use = note(alive === 0 ? 'nobody else uses it now' : `${alive} ${alive === 1 ? 'other uses' : 'others use'} it now`)
  if (killed === 0) return [use]
  return [
    use,
    note(killed === 1 ? '1 process was killed: what it held is free' : `${killed} processes were killed: what they held is free`),
  ]
}

function showDatabase({ sqlite, format, usesWal: sharesMemory }: SqliteDatabaseInfo): Finding[] {
  const is = note(`SQLite ${sqlite} keeps the locks, in format ${format}`)
  return sharesMemory ? [is] : [is, note('the folder is shared with another system, such as the host of this container: locks take longer')]
}

function showBytes(bytes: number): string {
  return bytes < 1_000 * MEGABYTE ? `${Math.floor(bytes / MEGABYTE)} MB` : `${Math.floor(bytes / MEGABYTE / 1_000)} GB`
}
