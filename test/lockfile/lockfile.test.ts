import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import { hostname, uptime } from 'node:os'
import { dirname, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { afterEach, beforeEach, describe, expect, type TestContext, test, vi } from 'vitest'
import * as entry from '../../src/lockfile/index.js'
import { getIdentity } from '../../src/lockfile/liveness.js'
import { resolveOptions } from '../../src/lockfile/options.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { until } from '../support/util/until.js'

// One process. `test/package/app/lockfile.mjs` covers crashes, races and proper-lockfile.

const lockfile = { ...entry }
let file: string
beforeEach(() => {
  file = join(fs.realpathSync(createTempDir()), 'data')
  fs.writeFileSync(file, '')
})
afterEach(() => void vi.useRealTimers())

const skipWithoutProc = ({ skip }: TestContext) => skip(process.platform !== 'linux', 'this system lacks /proc')
const list = () => fs.readdirSync(dirname(file)).sort()
const getClaimPath = () => join(`${file}.lock.owner`, fs.readdirSync(`${file}.lock.owner`)[0] as string)
const setAge = (path: string, seconds: number) => fs.utimesSync(path, 0, Math.floor(Date.now() / 1_000) - seconds)
const useFakeTime = () => vi.useFakeTimers({ toFake: ['Date', 'setTimeout', 'clearTimeout'] })
const fail = (code: string) => () => {
  throw Object.assign(new Error(code), { code })
}

/** An `fs` option that replaces both forms of a function. */
const replace = (name: string, sync: (...args: any[]) => unknown) => ({
  [`${name}Sync`]: sync,
  [name]: (...args: any[]) => void (async () => sync(...args.slice(0, -1)))().then((result) => args.at(-1)(null, result), args.at(-1)),
})

/** Leaves the claim of this thread as another user sees it, with changes, and no lock directory. */
function plantClaim(changes: object | string, ageSeconds: number): void {
  const release = lockfile.lockSync(file)
  const path = getClaimPath()
  const record = JSON.parse(fs.readFileSync(path, 'utf8'))
  release()
  fs.mkdirSync(dirname(path))
  fs.writeFileSync(path, typeof changes === 'string' ? changes : `${JSON.stringify({ ...record, handle: undefined, ...changes })}\n`)
  setAge(path, ageSeconds)
}

/** Makes the current claim that of a dead process, and returns a function that puts it back. */
function killClaim(): () => void {
  const path = getClaimPath()
  const text = JSON.stringify({ ...JSON.parse(fs.readFileSync(path, 'utf8')), pid: 2 ** 22 + 1 })
  fs.writeFileSync(path, text)
  return () => fs.writeFileSync(path, text)
}

describe.each(['', 'Sync'] as const)('lock%s', (style) => {
  const lock = async (options?: object, path = file) => lockfile[`lock${style}`](path, options)
  const unlock = async (options?: object) => lockfile[`unlock${style}`](file, options)
  const getHolder = async (options?: object) => lockfile[`getHolder${style}`](file, options)
  const dispose = (release: any) => release[style === 'Sync' ? Symbol.dispose : Symbol.asyncDispose]()

  test('excludes a second caller, describes the holder, and leaves no file or listener', async () => {
    const countListeners = () => process.eventNames().map((name) => [name, process.listenerCount(name)])
    const listeners = countListeners()
    const release = await lock({ metadata: { text: 'a\nb' } })
    const holder = { pid: process.pid, hostname: hostname(), acquiredAt: expect.any(Number), metadata: { text: 'a\nb' } }
    await expect(lock()).rejects.toMatchObject({ code: 'ELOCKED', file, holder })
    expect([await getHolder(), await lockfile[`check${style}`](file)]).toEqual([holder, true])
    expect(list()).toEqual(['data', 'data.lock', 'data.lock.owner'])
    await release()
    expect([await getHolder(), list(), release.signal.aborted, countListeners()]).toEqual([null, ['data'], false, listeners])
  })

  test('releases once, and an old release function cannot end a later hold', async () => {
    await expect(unlock()).rejects.toMatchObject({ code: 'ENOTACQUIRED' })
    const first = await lock()
    await unlock()
    const second = await lock()
    await expect(async () => first()).rejects.toMatchObject({ code: 'ERELEASED' })
    await expect(async () => first.setMetadata(1)).rejects.toMatchObject({ code: 'ERELEASED' })
    await dispose(first)
    expect(await getHolder()).not.toBeNull()
    await dispose(second)
    expect(list()).toEqual(['data'])
  })

  test('resolves links unless realpath is off, and keeps the locks of each lockfilePath apart', async () => {
    fs.symlinkSync(file, `${file}-link`)
    await lock({ lockfilePath: `${file}-other/` })
    await lock()
    await expect(lock({}, `${file}-link`)).rejects.toMatchObject({ code: 'ELOCKED', file })
    await expect(lock({}, `${file}-missing`)).rejects.toMatchObject({ code: 'ENOENT' })
    for (const realpath of [false, undefined]) await (await lock({ realpath }, `${file}-link`))()
    await unlock({ lockfilePath: `${file}-other` })
    expect(list()).toEqual(['data', 'data-link', 'data.lock', 'data.lock.owner'])
    await unlock()
  })

  test('shows the last complete metadata, and never recreates a claim', async () => {
    const release = await lock({ fs })
    await Promise.all([1, 2, 3].map(async (value) => release.setMetadata(value)))
    fs.appendFileSync(getClaimPath(), '{"v":1,"metad')
    expect(await getHolder()).toMatchObject({ metadata: 3 })
    await release.setMetadata(null)
    expect(await getHolder()).toMatchObject({ metadata: null })
    fs.rmSync(getClaimPath())
    await expect(async () => release.setMetadata(4)).rejects.toMatchObject({ code: 'ENOENT' })
    await release()
  })

  test('waits for waitMs, but only for a held lock', async () => {
    using _ = lockfile.lockSync(file)
    const startedMs = performance.now()
    await expect(lock({ waitMs: 50, retries: 1_000 })).rejects.toMatchObject({ code: 'ELOCKED' })
    expect(performance.now() - startedMs).toBeGreaterThanOrEqual(50)
    await expect(lock({ waitMs: Number.POSITIVE_INFINITY, lockfilePath: `${file}-missing/a` })).rejects.toMatchObject({ code: 'ENOENT' })
  })

  test('holds nothing if the signal aborts before or during the acquisition', async () => {
    await expect(lock({ signal: AbortSignal.abort('early') })).rejects.toBe('early')
    const controller = new AbortController()
    await expect(lock({ signal: controller.signal, fs: replace('utimes', () => controller.abort('late')) })).rejects.toBe('late')
    expect(list()).toEqual(['data'])
  })

  test.each<[string, unknown]>([
    ['stale', '10s'],
    ['update', 'often'],
    ['waitMs', null],
    ['retries', true],
    ['realpath', 'false'],
    ['lockfilePath', 5],
    ['onCompromised', 'ignore'],
    ['signal', new AbortController()],
    ['metadata', { id: 1n }],
    ['fs', 'fs'],
  ])('rejects an invalid %s before it creates anything', async (name, value) => {
    await expect(lock({ [name]: value })).rejects.toMatchObject({
      code: 'ERR_INVALID_ARG_VALUE',
      message: expect.stringMatching(`^${name} must`),
    })
    expect(list()).toEqual(['data'])
  })

  test.each(['mkdir', 'utimes'])('reports a permanent EPERM of %s as itself, and cleans up', async (name) => {
    await expect(lock({ fs: replace(name, fail('EPERM')) })).rejects.toMatchObject({ code: 'EPERM' })
    expect(list()).toEqual(['data'])
  })

  test.each([
    ['rename', 'ENOTSUP'],
    ['rename', 'ENOTEMPTY'],
    ['rename', 'EPERM'],
    ['rename', 'ENOENT'],
    ['rename', 'ENOTDIR'],
    ['writeFile', 'ENOSPC'],
  ])('falls back to the lease if %s always fails with %s', async (name, code) => {
    const failing = vi.fn<(path: string) => void>(fail(code))
    const release = await lock({ fs: replace(name, failing) })
    expect([list(), new Set(failing.mock.calls.map(([path]) => path)).size]).toEqual([['data', 'data.lock'], 1])
    await release.setMetadata(1)
    await expect(lock()).rejects.toMatchObject({ code: 'ELOCKED' })
    await release()
    expect(list()).toEqual(['data'])
  })

  test('does not give up its claim because it loses every race', async () => {
    const rename = (from: string, to: string) => {
      using _ = lockfile.lockSync(file)
      fs.renameSync(from, to)
    }
    await expect(lock({ fs: replace('rename', rename) })).rejects.toMatchObject({ code: 'ELOCKED' })
    expect(list()).toEqual(['data'])
  })

  test.each(['ENOENT', 'ENOTDIR', 'EACCES'])('does not give up its claim because each race ends in %s', async (code) => {
    const rename = (from: string, to: string) => (to === `${file}.lock.owner` ? fail(code)() : fs.renameSync(from, to))
    await expect(lock({ fs: replace('rename', rename) })).rejects.toMatchObject({ code: 'ELOCKED' })
    expect(list()).toEqual(['data'])
  })

  test('does not give up its claim because of one error, however many races it has lost before', async () => {
    const owner = `${file}.lock.owner`
    fs.mkdirSync(owner)
    for (let raceCount = 0; raceCount < 12; raceCount++) {
      let removalCount = 0
      const rmdir = (path: string) => (path === owner ? removalCount++ === raceCount && fail('EBUSY')() : fs.rmdirSync(path))
      const rename = (from: string, to: string) => (to === owner ? fail('ENOTEMPTY')() : fs.renameSync(from, to))
      await expect(lock({ fs: { ...replace('rmdir', rmdir), ...replace('rename', rename) } })).rejects.toMatchObject({ code: 'ELOCKED' })
    }
  })

  test('falls back to the lease if the name of its claim is too long, and the error is ENOENT as on Windows', async () => {
    const path = join(dirname(file), 'x'.repeat(100))
    const rename = (from: string, to: string) => (to.length > `${path}.lock`.length ? fail('ENOENT')() : fs.renameSync(from, to))
    const release = await lock({ realpath: false, fs: replace('rename', rename) }, path)
    expect(list()).toEqual(['data', `${'x'.repeat(100)}.lock`])
    await release()
  })

  test('falls back to the lease if a link that leads nowhere has the name of its claim', async () => {
    fs.symlinkSync(`${file}.missing`, `${file}.lock.owner`)
    await (await lock())()
    expect(list()).toEqual(['data', 'data.lock.owner'])
  })

  test('falls back to the lease if a FIFO has the name of its claim', async () => {
    execFileSync('mkfifo', [`${file}.lock.owner`])
    await (await lock())()
    expect(list()).toEqual(['data', 'data.lock.owner'])
  })

  test('does not replace a blocked holder whose claim it fails to read', async () => {
    using _ = lockfile.lockSync(file, { onCompromised() {} })
    setAge(`${file}.lock`, 60)
    await expect(lock({ fs: replace('readFile', fail('EMFILE')) })).rejects.toMatchObject({ code: 'EMFILE' })
  })

  test.each<[string, () => void]>([
    ['deleted', () => fs.rmSync(getClaimPath())],
    ['deleted with its directory', () => fs.rmSync(`${file}.lock.owner`, { recursive: true })],
    ['truncated', () => fs.truncateSync(getClaimPath())],
  ])('keeps and renews a lock whose claim was %s', async (_, interfere) => {
    useFakeTime()
    const release = await lock()
    interfere()
    await expect(lock()).rejects.toMatchObject({ code: 'ELOCKED' })
    await vi.advanceTimersByTimeAsync(60_000)
    expect(await getHolder()).toEqual({})
    await release()
    expect([release.signal.aborted, list()]).toEqual([false, ['data']])
  })

  test("a dead claim ends the lease of its own holder, and not a successor's", async () => {
    useFakeTime()
    const first = await lock()
    const restoreClaim = killClaim()
    fs.readdirSync(`${file}.lock`)
    const second = await lock()
    await expect(async () => first()).rejects.toMatchObject({ code: 'ECOMPROMISED' })
    expect([first.signal.aborted, list()]).toEqual([true, ['data', 'data.lock', 'data.lock.owner']])
    fs.rmSync(getClaimPath())
    restoreClaim()
    await expect(lock()).rejects.toMatchObject({ code: 'ELOCKED' })
    await second()
  })

  test('ignores a claim that its release could not remove', async (context) => {
    skipWithoutProc(context)
    await (await lock({ fs: replace('unlink', fail('EIO')) }))()
    await (await lock())()
    expect(list()).toEqual(['data'])
  })

  test('accepts the arguments that proper-lockfile accepts', async () => {
    for (const lockfilePath of [`${file}.lock`, pathToFileURL(`${file}.lock`), Buffer.from(`${file}.lock`)]) {
      const release = await lock({ lockfilePath, retries: Number.NaN }, '')
      expect(await getHolder()).toMatchObject({ pid: process.pid })
      await release()
    }
    const longPath = join(dirname(file), 'x'.repeat(250))
    const release = await lock({ realpath: false }, longPath)
    await expect(lock({ realpath: false }, longPath)).rejects.toMatchObject({ code: 'ELOCKED' })
    await release()
    expect(list()).toEqual(['data'])
  })

  test('unlocks with the fs option of that call', async () => {
    await lock()
    await expect(unlock({ fs: replace('rmdir', fail('EIO')) })).rejects.toMatchObject({ code: 'EIO' })
  })

  test('holds a lock for three years, with a renewal interval that no timer can have, and after its tag has passed', async () => {
    const dayMs = 86_400_000
    const options = { stale: 100 * dayMs, onCompromised() {} }
    useFakeTime()
    // The kernel compares the tag with the real date.
    vi.setSystemTime(Date.now() - 1_095 * dayMs)
    const release = await lock(options)
    await vi.advanceTimersByTimeAsync(1_095 * dayMs)
    expect(fs.statSync(`${file}.lock`).atimeMs).toBeLessThan(Date.now())
    fs.readdirSync(`${file}.lock`)
    await expect(lock(options)).rejects.toMatchObject({ code: 'ELOCKED' })
    await vi.advanceTimersByTimeAsync(50 * dayMs)
    expect(Date.now() - fs.statSync(`${file}.lock`).mtimeMs).toBeLessThan(25 * dayMs)
    await release()
    expect([release.signal.aborted, list()]).toEqual([false, ['data']])
  })

  test.each(['runAllTimers', 'runAllTimersAsync'] as const)('lets %s() end', async (method) => {
    useFakeTime()
    const release = await lock()
    await vi[method]()
    expect([vi.getTimerCount(), release.signal.aborted]).toEqual([0, false])
    await release()
  })

  test('acquires the lock after a transient EPERM, and a rename that succeeded but reported an error', async () => {
    const rename = vi.fn((from, to) => [fs.renameSync(from, to), fail('ENOENT')()]).mockImplementationOnce(fail('EPERM'))
    await (await lock({ fs: replace('rename', rename) }))()
    expect([rename.mock.calls.length, list()]).toEqual([2, ['data']])
  })

  test('does not trust a cached mark on a directory that proper-lockfile has since created', async () => {
    const release = await lock()
    const cached = fs.statSync(`${file}.lock`)
    await release()
    fs.mkdirSync(`${file}.lock`)
    await expect(lock({ fs: replace('stat', () => cached) })).rejects.toMatchObject({ code: 'ELOCKED' })
    expect([await getHolder(), list()]).toEqual([{}, ['data', 'data.lock']])
  })

  test.each([
    ['.lock', 'ENOTDIR'],
    ['.lock/notes', 'ENOTEMPTY'],
    ['.lock.owner', undefined],
    ['.lock.owner/notes', undefined],
  ])('does not delete the foreign file data%s', async (suffix, code) => {
    fs.mkdirSync(dirname(file + suffix), { recursive: true })
    fs.writeFileSync(file + suffix, 'mine')
    for (const path of [file + suffix, dirname(file + suffix)]) setAge(path, 60)
    expect(await lock().then(dispose, (error) => error.code)).toBe(code)
    expect([fs.readFileSync(file + suffix, 'utf8'), list().length]).toEqual(['mine', 2])
  })

  test('does not delete files behind a link', async () => {
    fs.symlinkSync(createTempDir(), `${file}.lock.owner`)
    fs.writeFileSync(`${file}.lock.owner/insurance.claim`, 'mine')
    setAge(getClaimPath(), 60)
    await (await lock())()
    expect(fs.readFileSync(getClaimPath(), 'utf8')).toBe('mine')
  })

  test.each<[string, () => void, string]>([
    ['its directory was deleted', () => fs.rmdirSync(`${file}.lock`), 'ENOENT'],
    ['proper-lockfile has taken over', () => setAge(`${file}.lock`, 1), 'stale threshold'],
  ])('withdraws the claim and reports the loss if %s', async (_, interfere, cause) => {
    useFakeTime()
    const onCompromised = vi.fn(() => fs.existsSync(`${file}.lock.owner`))
    const release = await lock({ onCompromised })
    await vi.advanceTimersByTimeAsync(60_000)
    for (const path of [`${file}.lock`, getClaimPath()]) expect(Date.now() - fs.statSync(path).mtimeMs).toBeLessThan(100)
    interfere()
    await vi.advanceTimersByTimeAsync(5_000)
    expect(release.signal.reason).toMatchObject({ code: 'ECOMPROMISED', message: expect.stringContaining(cause) })
    expect(onCompromised).toHaveBeenCalledExactlyOnceWith(release.signal.reason)
    expect([onCompromised.mock.results[0]?.value, vi.getTimerCount()]).toEqual([false, 0])
    await expect(async () => release()).rejects.toMatchObject({ code: 'ERELEASED' })
  })

  test("does not remove a successor's directory at the release", async () => {
    const release = await lock()
    setAge(`${file}.lock`, 1)
    await expect(async () => release()).rejects.toMatchObject({ code: 'ECOMPROMISED' })
    expect([release.signal.reason?.code, list()]).toEqual(['ECOMPROMISED', ['data', 'data.lock']])
  })
})

test.for<[string, object | string, number, boolean]>([
  ['a live thread, however old', { future: 1 }, 3_600, true],
  ['a live thread that locked another directory, when it is stale', { dir: '/' }, 60, false],
  ['a reused PID', { start: '1' }, 0, false],
  ['a thread that has ended', { tid: 2 ** 22 + 1 }, 0, false],
  ['another scope, while it is fresh', { scope: 'other', start: '1' }, 0, true],
  ['another scope, when it is stale', { scope: 'other' }, 60, false],
  ['another scope, within its own stale', { scope: 'other', stale: 600_000 }, 60, true],
  ['an invalid PID, when it is stale', { pid: 0 }, 60, false],
  ['another format, while it is fresh', { v: 2, start: '1' }, 0, true],
  ['invalid text', 'null\n{', 0, false],
])('judges a claim of %s', ([, changes, ageSeconds, isValid], context) => {
  skipWithoutProc(context)
  plantClaim(changes, ageSeconds)
  expect([lockfile.checkSync(file), list()]).toEqual([isValid, ['data', 'data.lock.owner']])
})

test.each([true, false])('a directory with an unexpanded variable is not created, with realpath: %s', async (realpath) => {
  await expect(lockfile.lock(join(dirname(file), '$HOME', 'data'), { realpath })).rejects.toMatchObject({ code: 'ENOENT' })
  expect(list()).toEqual(['data'])
})

describe('a claim with another boot ID or host name', () => {
  beforeEach(skipWithoutProc)

  const [host, boot, ...namespaces] = `${getIdentity().scope}`.split(' ')
  const toScope = (...start: unknown[]) => [...start, ...namespaces].join(' ')
  const EXT4 = 0xef53
  const beforeBootSeconds = Math.ceil(uptime()) + 60

  test.each([
    ['from before this boot, which a container with the same name may hold', host, beforeBootSeconds, 1e12, true],
    ['from before this boot, which is stale', host, beforeBootSeconds, 10_000, false],
    ['from before this boot, of another host', 'other', beforeBootSeconds, 1e12, true],
    ['that was renewed during this boot', host, 0, 10_000, true],
    ['from the future', host, -3_600, 10_000, false],
    ['from less than stale in the future', host, -5, 10_000, true],
  ])('%s', (_, name, ageSeconds, stale, isValid) => {
    plantClaim({ scope: toScope(name, 'earlier'), stale }, ageSeconds)
    expect(lockfile.checkSync(file, { fs: { statfsSync: () => ({ type: EXT4 }) } })).toBe(isValid)
  })

  test.each([
    ['stays valid while its thread lives', {}, 3_600, true],
    ['is a lease if its process is missing, because the machine may be a clone', { pid: 2 ** 22 + 1 }, 0, true],
    ['becomes stale if its process is missing', { pid: 2 ** 22 + 1 }, 60, false],
  ])('of a renamed host %s', (_, changes, ageSeconds, isValid) => {
    plantClaim({ scope: toScope('renamed', boot), ...changes }, ageSeconds)
    expect(lockfile.checkSync(file)).toBe(isValid)
  })
})

describe('the claim of a living holder', () => {
  beforeEach(skipWithoutProc)

  test('does not lock the directory under a new name', () => {
    using _ = lockfile.lockSync(file)
    const renamed = join(createTempDir(), 'renamed')
    fs.renameSync(dirname(file), renamed)
    setAge(join(renamed, 'data.lock'), 60)
    expect(lockfile.checkSync(join(renamed, 'data'))).toBe(false)
  })

  test.each([
    ['openSync', /\.lock-/],
    ['readlinkSync', /^\/proc.*fd/],
    ['readFileSync', /^\/proc.*task/],
    ['statSync', /^\/proc/],
  ] as const)('does not lock a copy if %s fails once', (name, pattern) => {
    // The next lock then gets another file descriptor, which has to be verified.
    using _other = lockfile.lockSync(`${file}-other`, { realpath: false })
    const original: (...args: any[]) => any = fs[name]
    let count = 0
    using _spy = vi
      .spyOn(fs, name)
      .mockImplementation((...args: any[]) => (pattern.test(args[0]) && count++ === 0 ? fail('EACCES')() : original(...args)))
    using _ = lockfile.lockSync(file)
    fs.cpSync(`${file}.lock.owner`, `${file}-copy.lock.owner`, { recursive: true })
    expect([lockfile.checkSync(`${file}-copy`, { realpath: false }), count > 0]).toEqual([false, true])
  })
})

test('a dead claim without a tag, as 3.1.0 left it, does not end the lease of a holder that has no claim', () => {
  plantClaim({ pid: 2 ** 22 + 1, tag: undefined, dir: undefined }, 0)
  fs.renameSync(`${file}.lock.owner`, `${file}.aside`)
  using _ = lockfile.lockSync(file, { fs: replace('writeFile', fail('ENOSPC')) })
  fs.renameSync(`${file}.aside`, `${file}.lock.owner`)
  // Some file systems keep no atime, and thus no tag.
  fs.utimesSync(`${file}.lock`, Date.now() / 1_000, fs.statSync(`${file}.lock`).mtimeMs / 1_000)
  expect(() => lockfile.lockSync(file)).toThrow('already being held')
})

test('replaces no stale lock if a rename has merged its claim with another', () => {
  fs.mkdirSync(`${file}.lock`)
  setAge(`${file}.lock`, 60)
  const merge = (from: string, to: string) => [fs.renameSync(from, to), fs.writeFileSync(join(to, 'rival.claim'), '')]
  expect(() => lockfile.lockSync(file, { fs: replace('rename', merge) })).toThrow('already being held')
})

test('replaces a stale lock although the claim that it has removed is listed again', () => {
  plantClaim({ pid: 0 }, 60)
  const path = getClaimPath()
  fs.mkdirSync(`${file}.lock`)
  setAge(`${file}.lock`, 60)
  const rename = (from: string, to: string) => [fs.renameSync(from, to), fs.writeFileSync(path, '')]
  expect(() => lockfile.lockSync(file, { fs: replace('rename', rename) })()).not.toThrow()
})

test('reports a takeover that happened during a renewal', async () => {
  useFakeTime()
  const utimes = vi.fn(fs.utimesSync)
  const { signal } = lockfile.lockSync(file, { fs: replace('utimes', utimes), onCompromised() {} })
  utimes.mockImplementation((path) => fs.utimesSync(path, 0, Math.floor(Date.now() / 1_000) + 20.005))
  await vi.advanceTimersByTimeAsync(10_000)
  expect(signal.aborted).toBe(true)
})

test('loses the lock only when renewals have failed for stale', async () => {
  useFakeTime()
  const utimes = vi.fn(fs.utimesSync)
  const { signal } = lockfile.lockSync(file, { fs: replace('utimes', utimes), onCompromised() {} })
  utimes.mockImplementation(fail('EIO'))
  await vi.advanceTimersByTimeAsync(10_000)
  expect(signal.aborted).toBe(false)
  await vi.advanceTimersByTimeAsync(1_000)
  expect(signal.reason).toMatchObject({ code: 'ECOMPROMISED', message: 'EIO' })
})

test('does not become stale early where mtimes are truncated to seconds', () => {
  const startedAtMs = Date.now()
  using _ = lockfile.lockSync(file, { fs: replace('utimes', (path, seconds) => fs.utimesSync(path, 0, Math.floor(seconds))) })
  expect(fs.statSync(`${file}.lock`).mtimeMs).toBeGreaterThanOrEqual(startedAtMs)
})

test.each(['unlock', 'unlockSync'] as const)('%s() admits no successor while a renewal is in flight', async (method) => {
  useFakeTime()
  const utimes = vi.fn((...args: Parameters<typeof fs.utimes>) => fs.utimes(...args))
  await lockfile.lock(file, { fs: { utimes } })
  const stalled = new Promise<Parameters<typeof fs.utimes>>((resolve) => utimes.mockImplementationOnce((...args) => resolve(args)))
  vi.advanceTimersByTime(5_000).useRealTimers()
  const args = await stalled
  const unlocking = lockfile[method](file)
  await expect(lockfile.lock(file, { waitMs: 50 })).rejects.toMatchObject({ code: 'ELOCKED' })
  fs.utimes(...args)
  await unlocking
  await until(() => list().length === 1)
})

test.each([{ waitMs: Number.POSITIVE_INFINITY }, { retries: { forever: true, minTimeout: 1, maxTimeout: 5 } }])(
  'serves concurrent callers one at a time with %o',
  async (options) => {
    const increment = async () => {
      await using _ = await lockfile.lock(file, { ...options, fs })
      await fs.promises.writeFile(file, `${await fs.promises.readFile(file, 'utf8')}x`)
    }
    await Promise.all(Array.from({ length: 12 }, increment))
    expect([fs.statSync(file).size, list()]).toEqual([12, ['data']])
  },
)

test('concurrent calls share an attempt, and each learns the holder', async () => {
  const mkdir = vi.fn(fs.mkdir)
  const options = { fs: { mkdir }, realpath: false }
  const [first, ...others] = [1, 2, 3].map((metadata) => lockfile.lock(file, { ...options, metadata }).catch((error) => error))
  await using _ = await first
  const refusal = expect.objectContaining({ code: 'ELOCKED', file, holder: await lockfile.getHolder(file) })
  expect([await Promise.all(others), mkdir.mock.calls.length]).toEqual([[refusal, refusal], 2])
})

test('a call does not share the refusal of an attempt that began before it', async () => {
  fs.mkdirSync(`${file}.lock`)
  let resume: (() => void) | undefined
  const fstat = vi.fn((...args: any[]) => (fs.fstat as any)(...args))
  fstat.mockImplementationOnce((fd, callback) => fs.fstat(fd, (...result) => (resume = () => callback(...result))))
  const options = { fs: { fstat }, realpath: false }
  const early = lockfile.lock(file, options).catch(({ code }) => code)
  await until(() => resume !== undefined)
  fs.rmdirSync(`${file}.lock`)
  const late = lockfile.lock(file, options)
  resume?.()
  await using _ = await late
  expect(await early).toBe('ELOCKED')
})

test('a call does not share the abort of another', async () => {
  const [controller, options] = [new AbortController(), { fs, realpath: false }]
  const [aborted, other] = [lockfile.lock(file, { ...options, signal: controller.signal }), lockfile.lock(file, options)]
  controller.abort('enough')
  await expect(aborted).rejects.toBe('enough')
  await (await other)()
})

test('publishes no claim beside the lock of proper-lockfile', () => {
  fs.mkdirSync(`${file}.lock`)
  const renameSync = vi.fn(fs.renameSync)
  expect(() => lockfile.lockSync(file, { fs: { renameSync } })).toThrow(expect.objectContaining({ code: 'ELOCKED', holder: {} }))
  expect(renameSync).not.toHaveBeenCalled()
})

test('removes what a file manager has left in the directory of the claim', () => {
  fs.mkdirSync(`${file}.lock.owner`)
  fs.writeFileSync(`${file}.lock.owner/.DS_Store`, '')
  using _ = lockfile.lockSync(file)
  expect(lockfile.getHolderSync(file)).toMatchObject({ pid: process.pid })
})

test('with the fs option, waits for a holder without a synchronous call that leads to the lock', async () => {
  using _ = lockfile.lockSync(file)
  using stat = vi.spyOn(fs, 'statSync')
  using open = vi.spyOn(fs, 'openSync')
  await expect(lockfile.lock(file, { fs })).rejects.toMatchObject({ code: 'ELOCKED', holder: { pid: process.pid } })
  expect([...stat.mock.calls, ...open.mock.calls].filter(([path]) => !`${path}`.endsWith('/stat'))).toEqual([])
})

test('a signal ends a long delay, and lockSync rejects retries', async () => {
  using _ = lockfile.lockSync(file)
  await expect(lockfile.lock(file, { retries: [3e9], signal: AbortSignal.timeout(20) })).rejects.toMatchObject({ name: 'TimeoutError' })
  expect(() => lockfile.lockSync(file, { retries: { retries: 1 } })).toThrow(expect.objectContaining({ code: 'ESYNC' }))
})

test.each<[unknown, (number | undefined)[]]>([
  [2, [1_000, 2_000, undefined]],
  ['1', [1_000, undefined]],
  [{ factor: 3, minTimeout: 10, maxTimeout: 50 }, [10, 30, 50]],
  [{ retries: 2, forever: true }, [1_000, 2_000, 1_000]],
  [{ maxRetryTime: -1 }, [undefined]],
  [
    [5, 7],
    [5, 7, undefined],
  ],
])('retries: %j has the delays of the retry package', (retries, delaysMs) => {
  const { getDelayMs } = resolveOptions(file, { retries } as object)
  expect(delaysMs.map((_, index) => getDelayMs(index, false))).toEqual(delaysMs)
})

test.each([
  [{ stale: 0, unknown: 1 }, 2_000, 1_000],
  [{ stale: '8000', update: 9_000 }, 8_000, 4_000],
  [{ stale: Number.NaN, update: Number.NaN }, 2_000, 1_000],
  [{ update: false }, 10_000, 1_000],
])('clamps %j as proper-lockfile does', (options, staleMs, updateMs) => {
  expect(resolveOptions(file, options as object)).toMatchObject({ staleMs, updateMs })
})
