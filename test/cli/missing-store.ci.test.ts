import { mkdirSync, readdirSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, describe, expect, test } from 'vitest'
import { send } from '../support/dashboard/http.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { useLocksmiths } from '../support/locksmiths.js'
import { useCli } from '../support/processes/cli.js'
import { eventually } from '../support/util/until.js'

/** The commands that only inspect locks do not create a SQLite store. */

let parent: string
let dir: string
beforeEach(() => {
  parent = createTempDir()
  dir = join(parent, 'app/locks')
})
const backend = {
  get url() {
    return `file:${dir}`
  },
}
const makeLocksmith = useLocksmiths(backend)
const { start, call, shell } = useCli(backend)

const HINT = 'If you expected locks, check the URL and the working directory'

test.each([
  ['ls', 'no locks in STORE'],
  ['ls --json', JSON.stringify({ held: [], pending: [] }, null, 2)],
  ['show x', 'x has no holders or waiters in STORE'],
  ['top', 'no locks in STORE'],
  ['release --yes x', 'x is not held in STORE'],
])('%s reports the absolute path of a missing directory', async (command, output) => {
  expect(await shell(`cd "${parent}" && halocksmith ${command} --url file:app/locks`).exited).toMatchObject({
    code: 0,
    out: `${output.replace('STORE', `SQLite ${dir}, prefix "__halocksmith:"`)}\n`,
    err: `halocksmith: there is no lock directory at ${dir}. ${HINT}\n`,
  })
  expect(readdirSync(parent)).toEqual([])
})

test('ls, completion and doctor leave an empty directory empty', async () => {
  mkdirSync(dir, { recursive: true })
  const message = `there is no lock database in the directory ${dir}`
  expect(await call('ls')).toMatchObject({ code: 0, err: `halocksmith: ${message}. ${HINT}\n` })
  expect(await start(['__names', 'fish'], { input: 'halocksmith\0show\0\0' }).exited).toMatchObject({ code: 0, out: '', err: '' })
  expect((await call('doctor')).out).toContain(message)
  expect(readdirSync(dir)).toEqual([])
})

test('ls still fails for a path that cannot be a directory', async () => {
  expect(await call('ls', '--url', `file:${process.execPath}/locks`)).toMatchObject({ code: 69, out: '' })
})

test('the dashboard reports the missing directory until the first lock creates it', async () => {
  const dashboard = start(['dashboard', '--port', '0'])
  const url = `${await dashboard.waitForOutput(/http:\S+\//)}locks.json`
  await dashboard.waitForOutput(/there is no lock directory at/)
  expect(JSON.parse((await send(url)).text)).toEqual({
    error: `there is no lock directory at ${dir}`,
    store: expect.stringMatching(/^SQLite /),
  })
  expect(readdirSync(parent)).toEqual([])
  await makeLocksmith().acquire('invoice:42')
  await eventually(async () => expect((await send(url)).text).toContain('invoice:42'), { intervalMs: 100 })
})

describe('doctor', () => {
  test('checks that locking would work', async () => {
    const { out, err } = await call('doctor')
    expect(out).toContain(`ok       there is no lock directory at ${dir}. The first lock creates it`)
    expect(out).toContain('ok       acquired and released a test lock')
    expect(out + err).not.toContain('.halocksmith-doctor-')
    expect(readdirSync(parent)).toEqual([])
  })

  test("a warning names the user's path", async () => {
    const { code, out } = await call('doctor', '--url', `file:${parent}/config.json.lock`)
    expect({ code, out }).toEqual({ code: 1, out: expect.stringMatching(/^warning .*\/config\.json\.lock/m) })
    expect(out).not.toContain('.halocksmith-doctor-')
    expect(readdirSync(parent)).toEqual([])
  })

  test('reports a directory that cannot be created', async () => {
    symlinkSync('missing', join(parent, 'app'))
    expect(await call('doctor')).toMatchObject({
      code: 2,
      out: expect.stringContaining(`problem  there is no lock directory at ${dir}, and it cannot be created`),
    })
    expect(readdirSync(parent)).toEqual(['app'])
  })
})
