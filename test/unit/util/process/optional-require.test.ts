import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { optionalRequire } from '../../../../src/util/process/optional-require.js'

let dir: string
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'halocksmith-'))
  vi.spyOn(process, 'cwd').mockReturnValue(dir)
})
afterEach(() => {
  vi.restoreAllMocks()
  rmSync(dir, { recursive: true })
})

function installInWorkingDirectory(name: string): void {
  const packageDir = join(dir, 'node_modules', name)
  mkdirSync(packageDir, { recursive: true })
  writeFileSync(join(packageDir, 'index.js'), 'exports.isFromWorkingDirectory = true')
}

test('prefers a package that is installed next to the library', () => {
  installInWorkingDirectory('fast-check')
  expect(optionalRequire('fast-check').loaded).toHaveProperty('assert')
})

test('falls back to the working directory', () => {
  installInWorkingDirectory('application-driver')
  expect(optionalRequire('application-driver')).toEqual({ loaded: { isFromWorkingDirectory: true } })
})

test.each(['EMFILE', 'ENFILE'])('returns the error, and does not load the package, while no file can be opened: %s', (code) => {
  installInWorkingDirectory('application-driver')
  const error = Object.assign(new Error('too many open files'), { code })
  const open = vi.spyOn(process.getBuiltinModule('node:fs'), 'openSync').mockImplementation(() => {
    throw error
  })
  const outcome = optionalRequire('application-driver')
  open.mockRestore()

  expect(outcome).toEqual({ error })
  expect(optionalRequire('application-driver')).toEqual({ loaded: { isFromWorkingDirectory: true } })
})

test('opens no file on Deno, which would prompt for a permission', () => {
  const open = vi.spyOn(process.getBuiltinModule('node:fs'), 'openSync')
  vi.stubGlobal('Deno', {})
  onTestFinished(() => {
    open.mockRestore()
    vi.unstubAllGlobals()
  })

  expect(optionalRequire('node:path').loaded).toBeDefined()
  expect(open).not.toHaveBeenCalled()
})
