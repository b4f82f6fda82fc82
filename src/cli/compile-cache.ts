/** Enables the compile cache of Node.js 22.8 and later, which speeds up CLI startup. */

import { lstatSync, mkdirSync } from 'node:fs'
import * as module from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

/** Cached code is executed, so this uses a directory that only this user can write to. Node's default directory is shared. */
export function enableCompileCache(): void {
  const { enableCompileCache: enable } = module as { enableCompileCache?: (directory: string) => unknown }
  const uid = process.geteuid?.()
  if (enable === undefined || uid === undefined) return
  try {
    const directory = join(tmpdir(), `halocksmith-${uid}`)
    mkdirSync(directory, { recursive: true, mode: 0o700 })
    const stats = lstatSync(directory)
    if (stats.isDirectory() && stats.uid === uid && (stats.mode & 0o077) === 0) enable(directory)
  } catch {
    // The cache is optional.
  }
}
