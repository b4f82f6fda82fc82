import { unlinkSync } from 'node:fs'

/**
 * Deletes a file that is no longer needed, if that is possible. A leftover file does no harm, so a failure is ignored: the file may belong
 * to another user in a sticky directory, or another program may have it open on Windows.
 */
export function tryRemoveFile(path: string): void {
  try {
    unlinkSync(path)
  } catch {
    // A later process tries again.
  }
}
