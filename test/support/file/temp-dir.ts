import { mkdtempSync, readdirSync, readlinkSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, onTestFinished } from 'vitest'

/** Creates a temporary directory, which is removed when the test finishes. */
export function createTempDir(name = 'locks'): string {
  const dir = mkdtempSync(join(tmpdir(), `halocksmith-${name}-`))
  onTestFinished(() => removeTempDir(dir))
  return dir
}

/** Returns the path of a directory that the first acquire creates. It is removed after the last test of the file. */
export function useLockDir(): string {
  const parent = mkdtempSync(join(tmpdir(), 'halocksmith-'))
  afterAll(() => removeTempDir(parent))
  return join(parent, 'locks')
}

function removeTempDir(dir: string): void {
  removeExternalSockets(dir)
  rmSync(dir, { recursive: true, force: true })
}

/** Killed processes leave their sockets in /tmp, and only the lock directories below `dir` refer to them. */
function removeExternalSockets(dir: string): void {
  try {
    for (const entry of readdirSync(dir, { withFileTypes: true })) {
      const path = join(dir, entry.name)
      if (entry.isDirectory()) removeExternalSockets(path)
      const target = entry.isSymbolicLink() ? readlinkSync(path) : ''
      if (/^\/tmp\/halocksmith-\w+\.sock$/.test(target)) rmSync(target, { force: true })
    }
  } catch {
    // The test has removed the directory or made it unreadable.
  }
}
