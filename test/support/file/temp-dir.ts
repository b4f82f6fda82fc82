import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, onTestFinished } from 'vitest'

/** Creates a temporary directory, which is removed when the test finishes. */
export function createTempDir(name = 'locks'): string {
  const dir = mkdtempSync(join(tmpdir(), `halocksmith-${name}-`))
  onTestFinished(() => rmSync(dir, { recursive: true, force: true }))
  return dir
}

/** Returns the path of a directory that the first acquire creates. It is removed after the last test of the file. */
export function useLockDir(): string {
  const parent = mkdtempSync(join(tmpdir(), 'halocksmith-'))
  afterAll(() => rmSync(parent, { recursive: true, force: true }))
  return join(parent, 'locks')
}
