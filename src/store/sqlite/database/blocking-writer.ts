/** Explains why the database stays locked: a process is stalled inside a write transaction, or others keep writing. */

import { readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { hrtimeMs } from '../../../util/time/native-timers.js'
import { ContentionFailure, type StoreFailure } from '../../store.js'
import { createDirectoryFailure } from '../directory/failures.js'

/** How long a lookup is reused. It takes milliseconds if the system has many file locks, and many callers time out together. */
const LOOKUP_TTL_MS = 200

let lookup: { readonly dir: string; readonly pid: number | undefined; readonly atMs: number } | undefined

/** Returns a value that changes when any process commits. Depending on the journal mode, a commit modifies one of two files. */
export function getLastWriteMs(dir: string): number | undefined {
  try {
    return (statSync(join(dir, 'locks.db-wal'), { throwIfNoEntry: false }) ?? statSync(join(dir, 'locks.db'))).mtimeMs
  } catch {
    return undefined
  }
}

export function createOverloadedError(dir: string): StoreFailure {
  return new ContentionFailure(`SQLite store at ${dir}: other processes keep the database locked. Use fewer processes, or a server store`)
}

export function createBlockedError(dir: string): StoreFailure {
  if (lookup?.dir !== dir || hrtimeMs() - lookup.atMs > LOOKUP_TTL_MS) {
    lookup = { dir, pid: findWriterPid(join(dir, 'locks.db-shm')) ?? findWriterPid(join(dir, 'locks.db')), atMs: hrtimeMs() }
  }
  const { pid } = lookup
  const writer = pid === undefined ? 'another process' : `process ${pid}`
  const remedy = `If it is stopped, resume it${pid === undefined ? '' : ` (kill -CONT ${pid})`} or terminate it`
  return createDirectoryFailure('unreachable', dir, `${writer} is stalled in a write transaction and blocks all other writers. ${remedy}`)
}

/** Returns the pid of the process that holds a write lock on a file. Only Linux lists file locks. */
function findWriterPid(path: string): number | undefined {
  try {
    const { ino } = statSync(path)
    const lines = readFileSync('/proc/locks', 'utf8').split('\n')
    const line = lines.find((entry) => entry.includes(' WRITE ') && entry.includes(`:${ino} `))
    const pid = Number(/ WRITE +(\d+) /.exec(line ?? '')?.[1])
    return pid > 0 ? pid : undefined
  } catch {
    return undefined
  }
}
