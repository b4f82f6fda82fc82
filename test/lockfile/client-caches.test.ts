import fs from 'node:fs'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { checkSync, getHolderSync, lockSync } from '../../src/lockfile/index.js'
import { createTempDir } from '../support/file/temp-dir.js'

// The caches of Linux's SMB and NFS clients. `network/` has the tests on real mounts.

const SMB2 = 0xfe534d42
const NFS = 0x6969
const EXT4 = 0xef53

let file: string
beforeEach(() => {
  file = join(fs.realpathSync(createTempDir()), 'data')
  fs.writeFileSync(file, '')
})
afterEach(() => void vi.useRealTimers())

function fail(code: string): never {
  throw Object.assign(new Error(code), { code })
}

/** An `fs` option that shows, like an SMB client, each mtime a minute old until the parent directory is listed. Without a type, `statfs` fails. */
function createCachingFs(type: number | undefined) {
  let isListed = false
  const age = (stats: fs.Stats | undefined) => stats && Object.assign(stats, { mtimeMs: stats.mtimeMs - (isListed ? 0 : 60_000) })
  return {
    statfsSync: () => ({ type: type ?? expect.unreachable() }),
    statSync: (path: string) => age(fs.statSync(path)),
    fstatSync: (fd: number) => age(fs.fstatSync(fd)),
    readdirSync: vi.fn((path: string) => {
      isListed ||= path === dirname(file)
      return fs.readdirSync(path)
    }),
  }
}

test.each([
  ['on SMB', SMB2],
  ['on SMB with a signed type', SMB2 | 0],
  ['without statfs', undefined],
])('does not take a lock that is stale only in the cache, %s', (_, type) => {
  fs.mkdirSync(`${file}.lock`)
  expect(checkSync(file, { fs: createCachingFs(type) })).toBe(true)
  expect(() => lockSync(file, { fs: createCachingFs(type) })).toThrow(expect.objectContaining({ code: 'ELOCKED' }))
})

test('does not list the parent directory on another file system', () => {
  fs.mkdirSync(`${file}.lock`)
  const options = { fs: createCachingFs(EXT4) }
  using _ = lockSync(file, options)
  expect(options.fs.readdirSync).not.toHaveBeenCalledWith(dirname(file))
})

/** An `fs` option that has cached `.owner` as a regular file, as an SMB client can. Only `open` asks the server. */
function createMistakenFs(openCode = 'EISDIR') {
  const owner = `${file}.lock.owner`
  const refuse = (...paths: unknown[]) => paths.some((path) => `${path}`.startsWith(owner)) && fail('ENOTDIR')
  const toCached = (path: string) => (path === owner ? file : refuse(path) || path)
  return {
    statSync: (path: string) => fs.statSync(toCached(path)),
    lstatSync: (path: string, options: object) => fs.lstatSync(toCached(path), options),
    readdirSync: (path: string) => refuse(path) || fs.readdirSync(path),
    renameSync: (from: string, to: string) => refuse(to) || fs.renameSync(from, to),
    openSync: (path: string, flag: string) =>
      path === owner ? fail(fs.existsSync(owner) ? openCode : 'ENOENT') : refuse(path) || fs.openSync(path, flag),
  }
}

test('does not go without a claim while its directory, which is missing, is cached as a file', () => {
  expect(() => lockSync(file, { fs: createMistakenFs() })).toThrow(expect.objectContaining({ code: 'ELOCKED' }))
  expect(fs.readdirSync(dirname(file))).toEqual(['data'])
})

test.each(['EISDIR', 'EBUSY', 'EMFILE', 'EIO', 'EACCES'])(
  'does not replace a blocked holder whose claim is cached as a file: %s',
  (code) => {
    using _ = lockSync(file)
    vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + 60_000 })
    expect(() => lockSync(file, { fs: createMistakenFs(code) })).toThrow(expect.objectContaining({ code: 'ELOCKED' }))
  },
)

test.each([
  ['keeps a lock whose mtime turns out to be rounded to seconds', { atimeShift: 0, mtimeShift: 0 }, false],
  ['loses a lock with a rounded mtime and another tag', { atimeShift: 1, mtimeShift: 0 }, true],
  ['loses a lock with its tag and another second', { atimeShift: 0, mtimeShift: 2 }, true],
])('%s', (_, { atimeShift, mtimeShift }, isLost) => {
  vi.useFakeTimers({ toFake: ['Date', 'setTimeout', 'clearTimeout'] })
  using release = lockSync(file, { onCompromised() {} })
  const { atimeMs, mtimeMs } = fs.statSync(`${file}.lock`)
  fs.utimesSync(`${file}.lock`, atimeMs / 1_000 + atimeShift, Math.round(mtimeMs / 1_000) + mtimeShift)
  vi.advanceTimersByTime(5_000)
  expect(release.signal.aborted).toBe(isLost)
})

test('adds a second to its renewals once the mtime has turned out to be truncated', () => {
  vi.useFakeTimers({ toFake: ['Date', 'setTimeout', 'clearTimeout'] })
  using _ = lockSync(file)
  const { atimeMs, mtimeMs } = fs.statSync(`${file}.lock`)
  fs.utimesSync(`${file}.lock`, atimeMs / 1_000, Math.floor(mtimeMs / 1_000))
  vi.advanceTimersByTime(5_000)
  expect(fs.statSync(`${file}.lock`).mtimeMs - Date.now()).toBeGreaterThan(900)
})

test.for<[string, number, number | string | undefined]>([
  ['with O_DIRECT on NFS, so that no delegation can delay its renewal', NFS, fs.constants.O_DIRECT],
  ['without O_DIRECT elsewhere', EXT4, 'r'],
])("opens another machine's claim only %s", ([, type, expected], { skip }) => {
  skip(expected === undefined, 'this system lacks O_DIRECT')
  const claim = `${file}.lock.owner/._1.claim`
  fs.mkdirSync(dirname(claim))
  fs.writeFileSync(claim, '{"v":1,"pid":1,"hostname":"other"}\n')
  const flags: unknown[] = []
  const record = (path: string, flag: unknown) => {
    if (path === claim) flags.push(flag)
    return path
  }
  const recordingFs = {
    statfsSync: () => ({ type }),
    openSync: (path: string, flag: unknown) => fs.openSync(record(path, flag), 'r'),
    readFileSync: (path: string, { flag = 'r' }) => fs.readFileSync(record(path, flag), 'utf8'),
  }
  expect(getHolderSync(file, { fs: recordingFs })).toEqual({ pid: 1, hostname: 'other' })
  expect(flags).toEqual([expected, expected])
})
