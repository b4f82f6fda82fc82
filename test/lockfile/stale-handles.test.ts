import fs from 'node:fs'
import { constants } from 'node:os'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { checkSync, getHolder, lock, lockSync } from '../../src/lockfile/index.js'
import { createTempDir } from '../support/file/temp-dir.js'

// NFS fails a call with ESTALE if another client removes the file meanwhile. `network/` has the tests on a real mount.

const errno = -constants.errno.ESTALE
/** As Node.js reports it, which has no code for this error. */
const createStaleError = () => Object.assign(new Error(`Unknown system error ${errno}`), { code: `Unknown system error ${errno}`, errno })

let file: string
beforeEach(() => {
  file = join(fs.realpathSync(createTempDir()), 'data')
  fs.writeFileSync(file, '')
})
afterEach(() => void vi.useRealTimers())

const READS = ['open', 'stat', 'lstat', 'readdir', 'readFile']
const isLockDirectory = (path: string) => path === `${file}.lock`
const isInOwner = (path: string) => path.startsWith(`${file}.lock.owner`)
const list = () => fs.readdirSync(dirname(file)).sort()

/** An `fs` option whose synchronous functions of these names fail on each path for which `isStale` returns true. */
function failOn(names: readonly string[], isStale: (path: string) => boolean): object {
  const wrap =
    (name: string) =>
    (path: unknown, ...args: unknown[]) => {
      if (isStale(`${path}`)) throw createStaleError()
      return (fs as any)[name](path, ...args)
    }
  return Object.fromEntries(names.map((name) => [`${name}Sync`, wrap(`${name}Sync`)]))
}

/** Another client removes the path during the call. */
const removing = (isAffected: (path: string) => boolean) => (path: string) => {
  if (isAffected(path)) fs.rmSync(path, { recursive: true, force: true })
  return isAffected(path)
}

/** Leaves the lock of a holder on another machine, which has not renewed it for a minute. */
function abandonLock(): void {
  const claim = `${file}.lock.owner/._1.claim`
  for (const dir of [`${file}.lock`, dirname(claim)]) fs.mkdirSync(dir)
  fs.writeFileSync(claim, '{"v":1,"pid":1,"hostname":"other"}\n')
  for (const path of [`${file}.lock`, claim]) fs.utimesSync(path, 0, Date.now() / 1_000 - 60)
}

describe.skipIf(process.platform === 'win32')('ESTALE', () => {
  test('of every readdir does not reach a caller of the asynchronous functions', async () => {
    const options = { fs: { readdir: (_: string, callback: (error: Error) => void) => callback(createStaleError()) } }
    using _ = lockSync(file)
    expect(await getHolder(file, options)).toEqual({})
    await expect(lock(file, options)).rejects.toMatchObject({ code: 'ELOCKED' })
  })

  test.each(READS)('of every %s of the claim or its directory leaves a held lock held', (name) => {
    const options = { fs: failOn([name], isInOwner) }
    using _ = lockSync(file)
    expect(checkSync(file, options)).toBe(true)
    expect(() => lockSync(file, options)).toThrow(expect.objectContaining({ code: 'ELOCKED' }))
  })

  test.each(READS)('of %s does not take the lock from a blocked holder, whose lease has expired', (name) => {
    using _ = lockSync(file)
    vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + 60_000 })
    expect(() => lockSync(file, { fs: failOn([name], isInOwner) })).toThrow(expect.objectContaining({ code: 'ELOCKED' }))
    expect(checkSync(file)).toBe(true)
  })

  test("of the lease of another machine's claim does not show that its holder has ended", () => {
    abandonLock()
    expect(checkSync(file, { fs: failOn(['open', 'stat'], (path) => path.endsWith('.claim')) })).toBe(true)
  })

  test('of the lock directory counts as a held lock', () => {
    const options = { fs: failOn(READS, isLockDirectory) }
    fs.mkdirSync(`${file}.lock`)
    expect(checkSync(file, options)).toBe(true)
    expect(() => lockSync(file, options)).toThrow(expect.objectContaining({ code: 'ELOCKED' }))
    expect(list()).toEqual(['data', 'data.lock'])
  })

  test.each([
    ['lstat', isInOwner],
    ['unlink', isInOwner],
    ['rmdir', isInOwner],
    ['rmdir', isLockDirectory],
  ])('of %s (%o) does not keep a process from replacing an abandoned lock', (name, isAffected) => {
    abandonLock()
    using _ = lockSync(file, { fs: failOn([name], removing(isAffected)) })
    expect(list()).toEqual(['data', 'data.lock', 'data.lock.owner'])
  })

  test('of a new lock directory that a rival has removed ends in ELOCKED', () => {
    const options = { fs: failOn(['utimes'], removing(isLockDirectory)) }
    expect(() => lockSync(file, options)).toThrow(expect.objectContaining({ code: 'ELOCKED' }))
    expect(list()).toEqual(['data'])
  })

  test('of the lock directory at the release is reported as a loss', () => {
    let failureCount = 0
    const isStale = removing((path) => isLockDirectory(path) && failureCount > 0)
    const release = lockSync(file, { fs: failOn(READS, (path) => isStale(path) && failureCount-- > 0) })
    failureCount = 2
    release()
    expect(release.signal.reason).toMatchObject({ code: 'ECOMPROMISED', message: expect.stringContaining('ENOENT') })
  })

  test('of a lock directory that still exists ends neither an acquisition nor a hold', () => {
    vi.useFakeTimers({ toFake: ['Date', 'setTimeout', 'clearTimeout'] })
    let failureCount = 1
    const isStale = (path: string) => isLockDirectory(path) && failureCount-- > 0
    let isRenewing = false
    const failing = { ...failOn(['utimes'], isStale), ...failOn(['open', 'stat'], (path) => isRenewing && isStale(path)) }
    using release = lockSync(file, { fs: failing, onCompromised() {} })
    ;[isRenewing, failureCount] = [true, 2]
    vi.advanceTimersByTime(60_000)
    expect([release.signal.aborted, checkSync(file)]).toEqual([false, true])
  })

  test('of the whole mount reaches the caller, and does not end a hold before stale', () => {
    vi.useFakeTimers({ toFake: ['Date', 'setTimeout', 'clearTimeout'] })
    let isExported = true
    const options = { fs: failOn([...READS, 'utimes'], () => !isExported) }
    using release = lockSync(file, options)
    isExported = false
    expect(() => checkSync(file, options)).toThrow(expect.objectContaining({ errno }))
    vi.advanceTimersByTime(8_000)
    isExported = true
    vi.advanceTimersByTime(60_000)
    expect([release.signal.aborted, checkSync(file)]).toEqual([false, true])
  })
})
