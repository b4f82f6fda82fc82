import fs from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { type LockOptions, lock, lockSync, unlock } from '../../src/lockfile/index.js'
import { createTempDir } from '../support/file/temp-dir.js'

// A holder that was blocked until its release had no renewal that could have found the loss.

const STALE_MS = 10_000

let file: string
beforeEach(() => {
  vi.useFakeTimers({ toFake: ['Date', 'setTimeout', 'clearTimeout'] })
  file = join(fs.realpathSync(createTempDir()), 'data')
  fs.writeFileSync(file, '')
})
afterEach(() => void vi.useRealTimers())

const block = () => vi.setSystemTime(Date.now() + 2 * STALE_MS)
const removeDirectory = () => fs.rmdirSync(`${file}.lock`)

function replaceHolder(): void {
  block()
  removeDirectory()
  fs.mkdirSync(`${file}.lock`)
}

describe.each<[string, (options: LockOptions, work: () => void) => Promise<void>]>([
  [
    'release()',
    async (options, work) => {
      const release = await lock(file, options)
      work()
      await release()
    },
  ],
  [
    'unlock()',
    async (options, work) => {
      await lock(file, options)
      work()
      await unlock(file)
    },
  ],
  [
    'await using',
    async (options, work) => {
      await using _ = await lock(file, options)
      work()
    },
  ],
  [
    'using',
    async (options, work) => {
      using _ = lockSync(file, options)
      work()
    },
  ],
])('%s', (_, run) => {
  test('fails if a successor holds the lock, and leaves its directory', async () => {
    await expect(run({}, replaceHolder)).rejects.toMatchObject({ code: 'ECOMPROMISED', file })
    expect(fs.existsSync(`${file}.lock`)).toBe(true)
  })

  test('fails if a successor may have come and gone', async () => {
    const work = () => {
      block()
      removeDirectory()
    }
    await expect(run({}, work)).rejects.toMatchObject({ code: 'ECOMPROMISED' })
  })

  test('calls onCompromised instead of failing', async () => {
    const onCompromised = vi.fn()
    await run({ onCompromised }, replaceHolder)
    expect(onCompromised).toHaveBeenCalledExactlyOnceWith(expect.objectContaining({ code: 'ECOMPROMISED' }))
  })

  test('succeeds if the lock was stale, but nobody has taken it', () => run({}, block))

  test('succeeds if the application has deleted the directory of a fresh lock', () => run({}, removeDirectory))
})
