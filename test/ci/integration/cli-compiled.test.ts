import { chmodSync, chownSync, mkdirSync, readdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, describe, expect, test } from 'vitest'
import { tempFolder } from '../../support/file/sqlite.js'
import { useCli } from '../../support/processes/cli.js'

/** What the command line keeps of the code that V8 has compiled, for the next call. */

let temp: string
let kept: string
beforeEach(() => {
  temp = tempFolder('temp')
  kept = join(temp, `halocksmith-${process.geteuid?.()}`)
})
const { start } = useCli({
  get url() {
    return `file:${join(temp, 'locks')}`
  },
})
const run = (folder = temp) => start(['run', 'x', '--', 'echo', 'done'], { env: { TMPDIR: folder } }).ended
const DONE = { code: 0, signal: null, out: 'done\n', err: '' }
/** A file that was written anew has another number. */
const files = () => readdirSync(kept).map((name) => [name, statSync(join(kept, name)).ino])

test('the first call writes it, for its user alone, and the next one reads it', async () => {
  expect(await run()).toEqual(DONE)
  const written = files()
  expect(written.length).toBeGreaterThan(0)
  expect(statSync(kept).mode & 0o777).toBe(0o700)
  expect(await run()).toEqual(DONE)
  expect(files()).toEqual(written)
})

test('what is damaged is not run, and written anew', async () => {
  await run()
  const [name] = readdirSync(kept) as [string]
  const whole = readFileSync(join(kept, name))
  const damaged = Buffer.from(whole)
  damaged.fill(0, damaged.length / 2)
  writeFileSync(join(kept, name), damaged)
  expect(await run()).toEqual(DONE)
  expect(readFileSync(join(kept, name)).equals(damaged)).toBe(false)
})

describe('nothing is read from or written to a folder that', () => {
  async function expectLeft(): Promise<void> {
    expect(await run()).toEqual(DONE)
    expect(readdirSync(kept)).toEqual([])
  }

  test('others may write to', async () => {
    mkdirSync(kept)
    chmodSync(kept, 0o777)
    await expectLeft()
  })

  test('is a link', async () => {
    mkdirSync(`${kept}.real`, { mode: 0o700 })
    symlinkSync(`${kept}.real`, kept)
    await expectLeft()
  })

  test.skipIf(process.geteuid?.() !== 0)('belongs to another user', async () => {
    mkdirSync(kept, { mode: 0o700 })
    chownSync(kept, 65_534, 65_534)
    await expectLeft()
  })
})

test('a call works where nothing can be written', async () => {
  expect(await run('/dev/null')).toEqual(DONE)
})
