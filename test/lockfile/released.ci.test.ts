import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readdirSync, readFileSync, rmSync, statSync, utimesSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import * as current from '../../src/lockfile/index.js'
import { getIdentity } from '../../src/lockfile/liveness.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { getRecording, listRecorded } from '../support/recorded-data.js'
import { type ReleasedVersion, requireRelease, unpackRelease, V3_5_3 } from '../support/released.js'

/** Processes of a released version and of the current version lock the same file. */

const OPTIONS = { stale: 600_000, metadata: { job: 7 } }
const WAITING = { ...OPTIONS, waitMs: 30_000 }

let dir: string
let file: string
beforeEach(() => {
  dir = createTempDir()
  file = join(dir, 'data')
  writeFileSync(file, '0')
})

function start(distDir: string, code: string) {
  const [module, path, options] = [join(distDir, 'lockfile/index.js'), file, WAITING].map((value) => JSON.stringify(value))
  const program = `const fs = require('node:fs'), lockfile = require(${module}), file = ${path}
    const lock = () => lockfile.lockSync(file, ${options}); ${code}`
  const child = spawn(process.execPath, ['-e', program], { stdio: ['pipe', 'pipe', 'inherit'] })
  onTestFinished(() => void child.kill('SIGKILL'))
  return child
}

/** The holder releases the lock when it receives input. */
async function startHolder(distDir: string) {
  const child = start(distDir, "const release = lock(); process.stdin.on('data', () => release()); console.log('held')")
  await once(child.stdout, 'data')
  return child
}

describe('3.5.3 and the current version', () => {
  const older = { name: 'released', lockfile: requireRelease(V3_5_3, 'lockfile'), distDir: dirname(unpackRelease(V3_5_3)) }
  const newer = { name: 'current', lockfile: current, distDir: fileURLToPath(new URL('../../dist', import.meta.url)) }

  describe.each([
    [older, newer],
    [newer, older],
  ])('a holder of the $name version', ({ distDir }, { lockfile }) => {
    test.each(['releases the lock', 'is killed'])('excludes the other version until it %s', async (end) => {
      const holder = await startHolder(distDir)
      await expect(lockfile.lock(file, OPTIONS)).rejects.toMatchObject({
        code: 'ELOCKED',
        holder: { pid: holder.pid, metadata: OPTIONS.metadata },
      })
      const waiting = lockfile.lock(file, WAITING)
      if (end === 'is killed') holder.kill('SIGKILL')
      else holder.stdin.write('\n')
      await (await waiting)()
      expect(readdirSync(dir)).toEqual(['data'])
    })

    test('keeps a stale lock while it is paused', async () => {
      const holder = await startHolder(distDir)
      holder.kill('SIGSTOP')
      for (const path of readdirSync(dir, { recursive: true })) utimesSync(join(dir, `${path}`), 1, 1)
      await expect(lockfile.lock(file, OPTIONS)).rejects.toMatchObject({ code: 'ELOCKED' })
    })
  })

  test('the released version respects a holder that cannot write a claim', () => {
    using _ = current.lockSync(file, { fs: { writeFileSync: () => writeFileSync(dir, '') } })
    expect(readdirSync(dir)).toEqual(['data', 'data.lock'])
    expect(() => older.lockfile.lockSync(file)).toThrow('already being held')
  })

  test('lose no update while they contend, and are killed as holders', async () => {
    const code = `console.log('ready'); process.stdin.on('data', () => {
      for (let i = 0; i < 100; i++) {
        const release = lock()
        fs.writeFileSync(file, String(Number(fs.readFileSync(file, 'utf8')) + 1))
        release()
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1)
      }
      lock(); process.kill(process.pid, 'SIGKILL')
    })`
    const children = [older, newer, older, newer].map(({ distDir }) => start(distDir, code))
    await Promise.all(children.map(({ stdout }) => once(stdout, 'data')))
    for (const { stdin } of children) stdin.write('\n')
    for (const exit of await Promise.all(children.map((child) => once(child, 'exit')))) expect(exit).toEqual([null, 'SIGKILL'])
    expect(readFileSync(file, 'utf8')).toBe('400')
  })
})

/** A file or a directory. A lock directory of 3.1.0 is recognized by the fraction of its mtime, and a later one by its atime. */
interface RecordedEntry {
  readonly path: string
  readonly text?: string | undefined
  readonly mtimeFractionMs: number
  readonly atimeMs?: number
}

function recordEntries(): RecordedEntry[] {
  const { ino } = statSync(`${file}.lock`)
  const paths = readdirSync(dir, { recursive: true, encoding: 'utf8' }).sort()
  return paths.map((path) => {
    const stats = statSync(join(dir, path))
    // On any machine, the claim must be that of another one.
    const claim = stats.isFile() ? readFileSync(join(dir, path), 'utf8') : undefined
    const text = claim?.replace(/"scope":"[^"]*"/, '"scope":"elsewhere"').replace(dir, '/srv/app')
    return { path: path.replace(`-${ino}-`, '-INODE-'), text, mtimeFractionMs: stats.mtimeMs % 1_000, atimeMs: stats.atimeMs }
  })
}

/** Replaces the contents of the directory with the entries, with mtimes that are this old. */
function loadEntries(entries: readonly RecordedEntry[], ageMs: number): void {
  rmSync(dir, { recursive: true })
  mkdirSync(`${file}.lock`, { recursive: true })
  const locate = (path: string) => join(dir, path.replace('INODE', `${statSync(`${file}.lock`).ino}`))
  for (const { path, text } of entries) {
    if (text === undefined) mkdirSync(locate(path), { recursive: true })
    else writeFileSync(locate(path), text)
  }
  const seconds = Math.floor((Date.now() - ageMs) / 1_000) - 1
  for (const { path, mtimeFractionMs, atimeMs = seconds * 1_000 } of entries) {
    utimesSync(locate(path), atimeMs / 1_000, seconds + mtimeFractionMs / 1_000)
  }
}

async function killHolder(release: ReleasedVersion): Promise<void> {
  const holder = await startHolder(dirname(unpackRelease(release)))
  holder.kill('SIGKILL')
  await once(holder, 'exit')
}

async function expectFree(): Promise<void> {
  await (await current.lock(file))()
  expect(readdirSync(dir)).toEqual(['data'])
}

describe('in the recorded data', () => {
  test.each(listRecorded('lockfile'))('a holder of $commit on another machine keeps the lock until it is stale', async (release) => {
    const { entries, pid } = await getRecording(release, 'lockfile', async () => {
      await using _ = await requireRelease(release, 'lockfile').lock(file, OPTIONS)
      return { entries: recordEntries(), pid: process.pid }
    })
    // The holder's `stale` applies, although the default is shorter.
    loadEntries(entries, OPTIONS.stale / 2)
    await expect(current.lock(file)).rejects.toMatchObject({ code: 'ELOCKED', holder: { pid, metadata: OPTIONS.metadata } })
    loadEntries(entries, OPTIONS.stale * 2)
    await expectFree()
  })

  test.each(listRecorded('lockfile-killed'))('a killed holder of $commit on this machine loses the lock at once', async (release) => {
    const { entries } = await getRecording(release, 'lockfile-killed', async () => {
      await killHolder(release)
      return { entries: recordEntries() }
    })
    const deadHere = { scope: getIdentity().scope, pid: spawnSync('true').pid }
    const moveHere = (entry: RecordedEntry) =>
      entry.path.endsWith('.claim') ? { ...entry, text: JSON.stringify({ ...JSON.parse(`${entry.text}`), ...deadHere }) } : entry
    loadEntries(entries.map(moveHere), 0)
    await expectFree()
  })

  test.each(listRecorded('lockfile-tombstone'))('a tombstone of $commit frees the lock at once', async (release) => {
    const { entries } = await getRecording(release, 'lockfile-tombstone', async () => {
      await killHolder(release)
      // The successor is killed as soon as it has renamed the claim to the tombstone.
      const code = `const renameSync = (...paths) => { fs.renameSync(...paths); process.kill(process.pid, 'SIGKILL') }
        lockfile.lockSync(file, { fs: { ...fs, renameSync } })`
      await once(start(dirname(unpackRelease(release)), code), 'exit')
      return { entries: recordEntries() }
    })
    const withoutTombstone = entries.filter(({ path }) => !path.startsWith('.lock-'))
    loadEntries(withoutTombstone, 0)
    await expect(current.lock(file, OPTIONS)).rejects.toMatchObject({ code: 'ELOCKED' })
    loadEntries(entries, 0)
    await expectFree()
  })
})
