import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { send } from '../support/dashboard/http.js'
import { useLocksmiths } from '../support/locksmiths.js'
import { type Program, usePrograms } from '../support/processes/programs.js'
import { useRedis } from '../support/servers/redis.js'
import { eventually } from '../support/util/until.js'

// Runs `halocksmith dashboard` as a child process.

const redis = useRedis()
const createTestLocksmith = useLocksmiths(redis)
const start = usePrograms()
const root = fileURLToPath(new URL('../..', import.meta.url))

const startDashboard = (args: readonly string[], env = {}): Program =>
  start(process.execPath, ['dist/cli/main.js', 'dashboard', '--url', redis.url, ...args], { cwd: root, env })

const readUrl = async ({ lines }: Program): Promise<URL> => {
  await eventually(async () => expect(lines).toHaveLength(1), { timeoutMs: 20_000 })
  return new URL(lines[0] as string)
}

test('prints a loopback URL, and exits on SIGTERM', async () => {
  await createTestLocksmith().acquire('a')
  const program = startDashboard(['--port', '0'])
  const url = await readUrl(program)
  expect(url.href).toMatch(/^http:\/\/127\.0\.0\.1:\d+\/$/)
  expect((await send(`${url}locks.json`)).body).toMatchObject({ names: 1, allowRelease: false })
  for (const host of ['other.example', '192.0.2.1']) expect((await send(`${url}locks.json`, { host })).status).toBe(421)
  program.signal('SIGTERM')
  expect(await program.exited).toEqual({ code: null, stderr: '' })
})

test.each([
  ['a generated token', {}, /^#token=[\w-]{32}$/],
  ['the token from the environment', { HALOCKSMITH_DASHBOARD_TOKEN: 'a-token-for-the-tests' }, /^#token=a-token-for-the-tests$/],
])('on a public interface, requires %s', async (_, env, expected) => {
  const { port, hash } = await readUrl(
    startDashboard(['--port', '0', '--host', '0.0.0.0', '--allow-host', 'locks.example', '--allow-release'], env),
  )
  expect(hash).toMatch(expected)
  const url = `http://127.0.0.1:${port}/locks.json`
  expect((await send(url)).status).toBe(401)
  const authorization = `Bearer ${hash.replace('#token=', '')}`
  expect((await send(url, { authorization, host: 'locks.example' })).body).toMatchObject({ allowRelease: true })
  expect((await send(url, { authorization, host: 'other.example' })).status).toBe(421)
})

test.each([
  [['--port', 'http'], 64, '--port must be an integer'],
  [['name'], 64, 'dashboard does not take a lock name'],
  [['--allow-host', 'http://a/'], 64, '--allow-host must contain only hostnames'],
])('rejects %j', async (args, code, message) => {
  expect(await startDashboard(args).exited).toEqual({ code, stderr: expect.stringContaining(message) })
})

test('rejects an empty token, and starts after the advised command', async () => {
  const env = { HALOCKSMITH_DASHBOARD_TOKEN: '' }
  const { code, stderr } = await startDashboard(['--port', '0'], env).exited
  expect({ code, stderr }).toEqual({ code: 64, stderr: expect.stringContaining('HALOCKSMITH_DASHBOARD_TOKEN is empty') })

  const script = `${/unset .*/.exec(stderr)?.[0]}; exec "$0" dist/cli/main.js dashboard --url ${redis.url} --port 0`
  const url = await readUrl(start('sh', ['-c', script, process.execPath], { cwd: root, env }))
  expect((await send(`${url}locks.json`)).status).toBe(200)
})

test('names the port if it is in use', async () => {
  const { port } = await readUrl(startDashboard(['--port', '0']))
  expect(await startDashboard(['--port', port]).exited).toEqual({ code: 69, stderr: expect.stringContaining(port) })
})
