import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, onTestFinished } from 'vitest'

/** The path of a new folder, which is removed when the test has finished. */
export function tempFolder(name = 'locks'): string {
  const folder = mkdtempSync(join(tmpdir(), `halocksmith-${name}-`))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  return folder
}

/** The path of a folder that is made by the first lock there, and removed after all tests of a file. */
export function useFolder(): string {
  const parent = mkdtempSync(join(tmpdir(), 'halocksmith-'))
  afterAll(() => rmSync(parent, { recursive: true, force: true }))
  return join(parent, 'locks')
}
