import { beforeEach, describe, expect, test } from 'vitest'
import { createTempDir } from '../support/file/temp-dir.js'
import { useCli } from '../support/processes/cli.js'

const WARNING = /contains \$STATE_DIR, which is not expanded/g
const backend = { url: '' }
beforeEach(() => {
  backend.url = `file:${createTempDir()}/$STATE_DIR/locks`
})
const { start, call, shell } = useCli(backend)

test.each(['run x -- true', 'hold x', 'ls', 'show x', 'top', 'release --yes x', 'forget x'])('%s warns once', async (command) => {
  const { code, out, err } = await shell(`halocksmith ${command}; exit $?`).exited
  expect(code).toBe(0)
  expect(err.match(WARNING)).toHaveLength(1)
  expect(out).not.toMatch(WARNING)
})

test('dashboard warns', async () => {
  await start(['dashboard', '--port', '0']).waitForOutput(/which is not expanded/)
})

test('doctor reports the warning as a finding', async () => {
  const { code, out, err } = await call('doctor', '--json')
  expect({ code, err }).toEqual({ code: 1, err: '' })
  expect(JSON.parse(out)[0]).toMatchObject({ level: 'warning', remedy: 'See docs/errors.md#directory_name.' })
  expect(out.match(WARNING)).toHaveLength(1)
})

test.each([
  ['a prefix in quotes', 'locks', '"shop:"', 'namespace'],
  ['a line break in the path', 'app\r/locks', 'shop:', 'directory_name'],
])('doctor reports %s as a note, which does not affect its exit code', async (_, path, prefix, anchor) => {
  const { out } = await call('doctor', '--json', '--url', `file:${createTempDir()}/${path}`, '--prefix', prefix)
  const findings = JSON.parse(out).filter(({ remedy }: { remedy?: string }) => remedy === `See docs/errors.md#${anchor}.`)
  expect(findings).toMatchObject([{ level: 'note', unchecked: true }])
})

test('completion prints no warning', async () => {
  expect(await start(['__names', 'fish'], { input: 'halocksmith\0show\0\0' }).exited).toMatchObject({ code: 0, err: '' })
})

test('a prefix with a carriage return causes one warning', async () => {
  const { code, err } = await call('run', '--prefix', 'shop:\r', 'x', '--', 'true')
  expect(code).toBe(0)
  expect(err.match(/The prefix "shop:\\r"/g)).toHaveLength(1)
})

describe('a variable that looks like a store option', () => {
  beforeEach(() => {
    backend.url = `file:${createTempDir()}/locks`
  })

  test('is ignored with a message', async () => {
    const { code, out, err } = await start(['show', 'x'], { env: { HALOCKSMITH_PREFIX: 'shop' } }).exited
    expect({ code, out }).toEqual({ code: 0, out: expect.stringContaining('prefix "__halocksmith:"') })
    expect(err).toMatch(/^halocksmith: HALOCKSMITH_PREFIX is ignored.* pass --prefix$/m)
  })

  test('causes no message if it does not apply to the store', async () => {
    const env = { HALOCKSMITH_TABLE: 'shop', HALOCKSMITH_NODES: 'a,b', HALOCKSMITH_SENTINELS: 'a,b', HALOCKSMITH_SENTINEL_NAME: 'shop' }
    expect(await shell('halocksmith run x -- true', { env }).exited).toMatchObject({ code: 0, err: '' })
  })

  test.each(['run x -- true', 'hold x', 'doctor'])('is reported once by %s', async (command) => {
    const { err } = await shell(`halocksmith ${command}; exit $?`, { env: { HALOCKSMITH_PREFIX: 'shop:' } }).exited
    expect(err.match(/HALOCKSMITH_PREFIX is ignored/g)).toHaveLength(1)
  })

  test.each([
    ['its option is passed', 'shop:', '--prefix "$HALOCKSMITH_PREFIX"'],
    ['it has the default value', '__halocksmith:', ''],
    ['it is empty', '', ''],
  ])('causes no message if %s', async (_, value, flags) => {
    const command = shell(`halocksmith run ${flags} x -- true`, { env: { HALOCKSMITH_PREFIX: value } })
    expect(await command.exited).toMatchObject({ code: 0, err: '' })
  })
})
