/** Reads the files in `/proc`, which other systems lack and sandboxes may hide. */

import { readFileSync } from 'node:fs'

/** Returns an empty string if the file cannot be read. */
export function readProcFile(path: string, encoding: BufferEncoding = 'utf8'): string {
  try {
    return readFileSync(`/proc/${path}`, encoding)
  } catch {
    return ''
  }
}
