import { execFileSync } from 'node:child_process'
import { chmodSync, mkdirSync, readdirSync, symlinkSync } from 'node:fs'
import * as module from 'node:module'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { createTempDir } from '../support/file/temp-dir.js'
import { CLI_MAIN } from '../support/processes/cli.js'

/** Runs the command line with a new temporary directory, and returns what is in its cache directory afterwards. */
function cacheAfterRun(prepare: (directory: string) => void): string[] {
  const TMPDIR = createTempDir('tmp')
  const directory = join(TMPDIR, `halocksmith-${process.geteuid?.()}`)
  prepare(directory)
  execFileSync(process.execPath, [CLI_MAIN, '--version'], { env: { TMPDIR } })
  return readdirSync(directory)
}

describe.runIf('enableCompileCache' in module)('the compile cache', () => {
  test('is written to a private directory', () => {
    expect(cacheAfterRun(() => {})).not.toEqual([])
  })

  test('is not used in a directory that others can write to', () => {
    const shared = (directory: string) => {
      mkdirSync(directory)
      chmodSync(directory, 0o777)
    }
    expect(cacheAfterRun(shared)).toEqual([])
  })

  test('is not used through a symbolic link', () => {
    expect(cacheAfterRun((directory) => symlinkSync(createTempDir('target'), directory))).toEqual([])
  })
})
