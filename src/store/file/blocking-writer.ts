/** Identifies the process that is stalled inside a write transaction and therefore blocks all others. */

import { readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'

const FILES = ['locks.db-shm', 'locks.db']

/** Returns the error message for a transaction that timed out waiting for the write lock. */
export function describeBlockingWriter(dir: string): string {
  const pid = FILES.map((file) => findWriterPid(join(dir, file))).find((writerPid) => writerPid !== undefined)
  const who = pid === undefined ? 'another process' : `process ${pid}`
  const how = pid === undefined ? '' : ` (kill -CONT ${pid})`
  return `${who} is in the middle of a change, and nobody else can make one. If it was stopped, let it go on${how}, or end it`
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
