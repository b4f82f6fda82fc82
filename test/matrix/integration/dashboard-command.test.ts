import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { send } from '../../support/dashboard/serving.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { type Program, usePrograms } from '../../support/processes/programs.js'
import { useRedis } from '../../support/servers/redis.js'
import { eventually } from '../../support/util/until.js'

// `halocksmith dashboard`, as people start it.

const redis = useRedis()
const make = useLocksmiths(redis)
const start = usePrograms()
const root = fileURLToPath(new URL('../../..', import.meta.url))

const dashboard = (args: readonly string[], env = {}): Program =>
  start(process.execPath, ['dist/cli/main.js', 'dashboard', '--url', redis.url, ...args], { cwd: root, env })

const addressOf = async ({ lines }: Program): Promise<URL> => {
  await eventually(async () => expect(lines).toHaveLength(1))
  return new URL(lines[0] as string)
}

test('prints an address that only this machine can open, and ends with a signal', async () => {
  await make().acquire('a')
  const program = dashboard(['--port', '0'])
  const url = await addressOf(program)
  expect(url.href).toMatch(/^http:\/\/127\.0\.0\.1:\d+\/$/)
  expect((await send(`${url}locks.json`)).body).toMatchObject({ names: 1, allowRelease: false })
  for (const host of ['other.example', '192.0.2.1']) expect((await send(`${url}locks.json`, { host })).status).toBe(421)
  program.signal('SIGTERM')
  expect(await program.exited).toEqual({ code: null, stderr: '' })
})

test.each([
  ['a new token', {}, /^#token=[\w-]{32}$/],
  ['the token of its environment', { HALOCKSMITH_DASHBOARD_TOKEN: 'a-token-for-the-tests' }, /^#token=a-token-for-the-tests$/],
])('where others reach it, it has %s', async (_, env, expected) => {
  const { port, hash } = await addressOf(
    dashboard(['--port', '0', '--host', '0.0.0.0', '--allow-host', 'locks.example', '--allow-release'], env),
  )
  expect(hash).toMatch(expected)
  const url = `http://127.0.0.1:${port}/locks.json`
  expect((await send(url)).status).toBe(401)
  const authorization = `Bearer ${hash.replace('#token=', '')}`
  expect((await send(url, { authorization, host: 'locks.example' })).body).toMatchObject({ allowRelease: true })
  expect((await send(url, { authorization, host: 'other.example' })).status).toBe(421)
})

test.each([
  [['--port', 'http'], 64, '--port must be a number'],
  [['name'], 64, 'dashboard takes no name'],
  [['--allow-host', 'http://a/'], 64, '--allow-host must have names alone'],
])('%j is refused', async (args, code, message) => {
  expect(await dashboard(args).exited).toEqual({ code, stderr: expect.stringContaining(message) })
})

test('a port that is taken is named', async () => {
  const { port } = await addressOf(dashboard(['--port', '0']))
  expect(await dashboard(['--port', port]).exited).toEqual({ code: 69, stderr: expect.stringContaining(port) })
})
