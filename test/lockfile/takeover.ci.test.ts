import { spawnSync } from 'node:child_process'
import fs from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { lock, lockSync } from '../../src/lockfile/index.js'
import { createTempDir } from '../support/file/temp-dir.js'

/** Two callers find the same abandoned lock. Each has its own `fs` option, so they meet only on the disk, as processes do. */

const OPTIONS = { realpath: false, stale: 600_000 }
const METHODS = Object.keys(fs).filter((name) => `${name}Sync` in fs)
/** A caller pauses only before a change, when what it has read can become outdated. */
const CHANGES_NOTHING = /^(open|close|[fl]?stat|readdir|readFile)$/

const deadPid = spawnSync(process.execPath, ['-e', '']).pid
const expire = (path: string) => fs.utimesSync(path, 1, 1)

/** Leaves the files of a held lock, with these changes to its claim. Returns the path of the claim. */
function leaveLock(file: string, changes: object): string {
  lockSync(file, { ...OPTIONS, fs: { rmdirSync() {}, unlinkSync() {} } })()
  const name = fs.readdirSync(`${file}.lock.owner`).find((entry) => entry.endsWith('.claim'))
  const path = join(`${file}.lock.owner`, name as string)
  fs.writeFileSync(path, JSON.stringify({ ...JSON.parse(fs.readFileSync(path, 'utf8')), ...changes }))
  return path
}

/** Runs an attempt up to the change with this index. `finish()` resolves to `release`, or to the error. */
function startUntil(file: string, index: number): Promise<{ isPaused: boolean; finish(): Promise<any> }> {
  return new Promise((resolve) => {
    let count = 0
    const wrap =
      (name: string) =>
      (...args: any[]) => {
        const call = () => {
          const callback = args.pop()
          void (async () => (fs as any)[`${name}Sync`](...args))().then((result) => callback(null, result), callback)
          return outcome
        }
        if (!CHANGES_NOTHING.test(name) && count++ === index) resolve({ isPaused: true, finish: call })
        else queueMicrotask(call)
      }
    const outcome = lock(file, { ...OPTIONS, fs: Object.fromEntries(METHODS.map((name) => [name, wrap(name)])) }).catch((error) => error)
    void outcome.then(() => {
      // The release does not pause.
      count = Number.POSITIVE_INFINITY
      resolve({ isPaused: false, finish: () => outcome })
    })
  })
}

test.each<[string, (file: string) => void]>([
  ['a killed holder', (file) => leaveLock(file, { pid: deadPid })],
  ['another machine', (file) => [leaveLock(file, { scope: 'other' }), `${file}.lock`].forEach(expire)],
  ['proper-lockfile', (file) => [fs.mkdirSync(`${file}.lock`), expire(`${file}.lock`)]],
])('the abandoned lock of %s has one winner, wherever both callers pause', async (_, abandon) => {
  const dir = createTempDir()
  let [firstIndex, secondIndex] = [0, 0]
  for (let isFirstPaused = true; isFirstPaused; ) {
    const file = join(dir, `${firstIndex}-${secondIndex}`)
    abandon(file)
    const first = await startUntil(file, firstIndex)
    const second = await startUntil(file, secondIndex)
    const outcomes = [await first.finish(), await second.finish()]
    const codes = outcomes.map((outcome) => outcome.code ?? 'granted')
    for (const outcome of outcomes) if (typeof outcome === 'function') await outcome()
    expect(codes.sort(), `paused before changes ${firstIndex} and ${secondIndex}`).toEqual(['ELOCKED', 'granted'])
    if (second.isPaused) secondIndex += 1
    else [firstIndex, secondIndex, isFirstPaused] = [firstIndex + 1, 0, first.isPaused]
  }
  expect(firstIndex).toBeGreaterThan(5)
})
