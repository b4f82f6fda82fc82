/** Finds the process that has stopped in the middle of a change, and so holds up all others. */

import { readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'

const FILES = ['locks.db-shm', 'locks.db']

/** The message for a caller who has waited in vain. */
export function describeBlockingWriter(folder: string): string {
  const pid = FILES.map((file) => writerOf(join(folder, file))).find((found) => found !== undefined)
  const who = pid === undefined ? 'another process' : `process ${pid}`
  const how = pid === undefined ? '' : ` (kill -CONT ${pid})`
  return `${who} is in the middle of a change, and nobody else can make one. If it was stopped, let it go on${how}, or end it`
}

/** The process that has locked a file for writing. Only Linux lists such locks. */
function writerOf(path: string): number | undefined {
  try {
    const { ino } = statSync(path)
    const lines = readFileSync('/proc/locks', 'utf8').split('\n')
    const line = lines.find((text) => text.includes(' WRITE ') && text.includes(`:${ino} `))
    const pid = Number(/ WRITE +(\d+) /.exec(line ?? '')?.[1])
    return pid > 0 ? pid : undefined
  } catch {
    return undefined
  }
}
