import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readdirSync, readFileSync, statSync, utimesSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import * as current from '../../src/lockfile/index.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { getRecording } from '../support/recorded-data.js'
import { limitInCi, requireRelease, SINCE_3_1, unpackRelease } from '../support/released.js'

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
  const program = `const fs = require('node:fs'), file = ${path}, lock = () => require(${module}).lockSync(file, ${options}); ${code}`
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

describe.each(limitInCi(SINCE_3_1, 2))('$commit and the current version', (release) => {
  const older = { name: 'released', lockfile: requireRelease(release, 'lockfile'), distDir: dirname(unpackRelease(release)) }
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

  test('the current version continues from the recorded data', async () => {
    const { entries, pid } = await getRecording(release, 'lockfile', async () => {
      await using _ = await older.lockfile.lock(file, OPTIONS)
      const entries = readdirSync(dir, { recursive: true, encoding: 'utf8' })
        .sort()
        .map((path) => {
          const stats = statSync(join(dir, path))
          // On any machine, the claim must be that of another one.
          const claim = stats.isFile() ? readFileSync(join(dir, path), 'utf8') : undefined
          const text = claim?.replace(/"scope":"[^"]*"/, '"scope":"elsewhere"').replace(dir, '/srv/app')
          return { path, text, mtimeFractionMs: stats.mtimeMs % 1_000 }
        })
      return { entries, pid: process.pid }
    })
    const setAge = (ageMs: number) => {
      const seconds = Math.floor((Date.now() - ageMs) / 1_000) - 1
      for (const { path, mtimeFractionMs } of entries) utimesSync(join(dir, path), seconds, seconds + mtimeFractionMs / 1_000)
    }
    for (const { path, text } of entries) text === undefined ? mkdirSync(join(dir, path)) : writeFileSync(join(dir, path), text)
    // The holder's `stale` applies, although the default is shorter.
    setAge(OPTIONS.stale / 2)
    await expect(current.lock(file)).rejects.toMatchObject({ code: 'ELOCKED', holder: { pid, metadata: OPTIONS.metadata } })
    setAge(OPTIONS.stale * 2)
    await (await current.lock(file))()
    expect(readdirSync(dir)).toEqual(['data'])
  })
})
