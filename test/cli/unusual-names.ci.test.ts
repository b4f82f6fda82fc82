/** A prefix, table or path that looks damaged is rejected, unless `--allow-unusual-names` is passed. */

import { mkdirSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, describe, expect, test } from 'vitest'
import { createTempDir } from '../support/file/temp-dir.js'
import { useLocksmiths } from '../support/locksmiths.js'
import { CLI_MAIN, useCli } from '../support/processes/cli.js'
import { requireRelease, V3_5_3 } from '../support/released.js'
import { eventually } from '../support/util/until.js'
import { PATIENT_COMPLETION } from './patient-completion.js'

const FLAG = '--allow-unusual-names'

let dir: string
const backend = { url: '' }
beforeEach(() => {
  dir = createTempDir()
  backend.url = `file:${dir}/$STATE_DIR/locks`
})
const { start, call, shell } = useCli(backend)
const createLocksmith = useLocksmiths(() => ({ url: backend.url, allowUnusualNames: true }))

test.each(['run x -- true', 'hold x', 'ls', 'show x', 'top', 'dashboard', 'release --yes x', 'forget x', 'doctor'])(
  '%s exits with 64, and creates nothing',
  async (command) => {
    const { code, out, err } = await shell(`halocksmith ${command}; exit $?`).exited
    expect({ code, out }).toEqual({ code: 64, out: '' })
    expect(err).toMatch(/^halocksmith: HALOCKSMITH_URL contains \$STATE_DIR, which is not expanded.* pass --allow-unusual-names\..*\n$/)
    expect(readdirSync(dir)).toEqual([])
  },
)

test.each([
  ['--url', ['--url', 'file:locks # of the shop']],
  ['--prefix', ['--url', 'redis://127.0.0.1:1', '--prefix', 'shop:\r']],
  ['--table', ['--url', 'postgres://127.0.0.1:1/app', '--table', 'undefined']],
  ['--table', ['--url', 'mysql://127.0.0.1:1/app', '--table', 'undefined']],
  ['--table', ['--url', 'mongodb://127.0.0.1:1/app', '--table', 'undefined']],
])('the error names %s for %j', async (flag, args) => {
  const err = expect.stringMatching(`^halocksmith: ${flag} .* pass ${FLAG}\\.`)
  expect(await call('ls', ...args)).toMatchObject({ code: 64, err })
})

test('the advised flag keeps the locks of 3.5.3', async () => {
  await using old = requireRelease(V3_5_3, '.').createLocksmith({ url: backend.url, prefix: 'shop:\r', onWarning() {} })
  await old.acquire('x')
  const run = (...flags: string[]) => call('run', '-n', '--prefix', 'shop:\r', ...flags, 'x', '--', 'true')
  const [flag = ''] = /(?<=pass )--[\w-]+/.exec((await run()).err) ?? []
  expect(await run(flag)).toMatchObject({ code: 1, err: expect.stringContaining('is busy') })
})

test('completion is silent, and finds names with the flag', async () => {
  await createLocksmith().acquire('job')
  const complete = (...flags: string[]) =>
    start(['__names', 'fish'], { env: PATIENT_COMPLETION, input: ['halocksmith', 'show', ...flags, '', ''].join('\0') }).exited
  expect(await complete()).toMatchObject({ code: 0, out: '', err: '' })
  expect(await complete(FLAG)).toMatchObject({ code: 0, out: 'job\0', err: '' })
})

describe.each([
  ['with the flag', FLAG],
  ['with a relative URL in an unusual working directory', '--url file:locks'],
])('%s', (_, flags) => {
  function startInDirectory(line: string) {
    const cwd = join(dir, '$STATE_DIR')
    mkdirSync(cwd, { recursive: true })
    return shell(`cd '${cwd}'\n${line}`)
  }

  test('hold acquires the lock', async () => {
    const script = startInDirectory(`halocksmith hold ${flags} x && halocksmith run -n ${flags} x -- true; exit $?`)
    expect(await script.exited).toMatchObject({ code: 1, err: expect.stringMatching(/^halocksmith: the lock "x" is busy.*\n$/) })
  })

  test('doctor checks a temporary store', async () => {
    const { code, out } = await startInDirectory(`halocksmith doctor ${flags}`).exited
    expect({ code, out }).toEqual({ code: 0, out: expect.stringContaining('acquired and released a test lock') })
  })

  test('the lock of a killed run is released once its command has exited, long before its lease ends', async () => {
    const running = startInDirectory(`exec "${process.execPath}" "${CLI_MAIN}" run ${flags} --ttl 1h x -c 'echo ready; exec sleep 100'`)
    await running.waitForOutput(/ready/)
    const locksmith = createLocksmith()
    expect((await locksmith.query()).held).toHaveLength(1)

    running.child.kill('SIGKILL')
    await eventually(async () => expect((await locksmith.query()).held).toEqual([]), { timeoutMs: 30_000 })
  })
})

describe('an option that only causes a warning', () => {
  // A path without a scheme names the socket of a Redis server.
  const getUrl = () => join(dir, 'locks')

  test('is reported once by a command', async () => {
    const { err } = await call('run', '-n', '--url', getUrl(), 'x', '--', 'true')
    expect(err.match(/has no scheme/g)).toHaveLength(1)
  })

  test('is a finding of doctor', async () => {
    const { out, err } = await call('doctor', '--json', '--url', getUrl())
    expect(err).toBe('')
    expect(JSON.parse(out)[0]).toMatchObject({ level: 'warning', remedy: 'See docs/errors.md#missing_scheme.' })
  })
})
