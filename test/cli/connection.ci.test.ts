import { execFileSync } from 'node:child_process'
import { describe, expect, test } from 'vitest'
import { CLI_MAIN, useCli } from '../support/processes/cli.js'
import { useRedis } from '../support/servers/redis.js'

/** How the CLI gets the server's URL, and that it never exposes the password. */

const SECRET = 'of-the-server'
const redis = useRedis({ password: SECRET })
const { start, call } = useCli(redis)
const HOLD = ['x', '--', 'sh', '-c', 'echo ready; exec sleep 30']

describe('the URL', () => {
  test('comes from HALOCKSMITH_URL, whatever REDIS_URL names', async () => {
    const env = { HALOCKSMITH_URL: redis.url, REDIS_URL: 'redis://127.0.0.1:1' }
    expect(await start(['ls'], { env }).exited).toMatchObject({ code: 0, out: expect.stringMatching(/^no locks in Redis .*\n$/) })
  })

  test('is read from the first line of stdin with --url -, and the command gets the rest', async () => {
    const running = start(['run', '--url', '-', 'x', '--', 'cat'], {
      env: { HALOCKSMITH_URL: 'redis://127.0.0.1:1' },
      input: `${redis.url}\nof the command\n`,
    })
    expect(await running.exited).toMatchObject({ code: 0, out: 'of the command\n' })
    expect(await start(['ls', '--url', '-'], { input: '' }).exited).toMatchObject({
      code: 64,
      err: expect.stringContaining('the line is empty'),
    })
  })

  test('can be combined with --prefix, which selects a separate set of locks', async () => {
    await start(['run', '--prefix', 'mine:', ...HOLD]).waitForOutput(/ready/)
    expect(await redis.keys('mine:*')).toContain('mine:{x}')
    expect((await call('ls')).out).toMatch(/^no locks in Redis .*\n$/)
    expect((await call('ls', '--prefix=mine:')).out).toContain('\nx ')
  })
})

describe('a password', () => {
  test('does not appear in the process list', async () => {
    const running = start(['run', '--url', redis.url, ...HOLD])
    await running.waitForOutput(/ready/)
    const list = execFileSync('ps', ['-eo', 'pid,args'], { encoding: 'utf8' }).split('\n')
    expect(list.filter((line) => line.includes(SECRET))).toEqual([])
    expect(list.find((line) => line.trim().startsWith(`${running.pid} `))).toContain('halocksmith run')
  })

  test('does not appear in any message', async () => {
    const wrongUrl = redis.url.replace(SECRET, 'wrong-one')
    for (const args of [
      ['ls'],
      ['run', 'x', '--', 'true'],
      ['doctor'],
      ['ls', '--nodes', `${wrongUrl},${wrongUrl}`],
      ['ls', '--url', `${wrongUrl}/x/y`],
    ]) {
      const { code, out, err } = await start(args, { env: { HALOCKSMITH_URL: wrongUrl } }).exited
      expect([args, code]).not.toEqual([args, 0])
      expect(out + err).not.toContain('wrong-one')
    }
    expect(await start(['ls'], { env: { HALOCKSMITH_URL: wrongUrl } }).exited).toMatchObject({
      code: 69,
      err: expect.stringMatching(/WRONGPASS/),
    })
  })
})

test('with an unreachable server, a waiting invocation warns and the others exit with 69', async () => {
  const env = { HALOCKSMITH_URL: 'redis://127.0.0.1:1' }
  const waiting = start(['run', 'x', '--', 'true'], { env })
  for (const args of [['ls'], ['run', '--no-wait', 'x', '--', 'true']]) {
    expect(await start(args, { env }).exited).toMatchObject({
      code: 69,
      out: '',
      err: expect.stringMatching(/^halocksmith: .*127\.0\.0\.1:1/),
    })
  }
  await waiting.waitForOutput(/The store is unreachable/)
})

test('does not load unneeded modules, which would slow down startup', () => {
  const count = `process.on('exit', () => console.error(Object.keys(require.cache).filter((file) => file.includes('@redis')).length))`
  const script = `${count}; process.argv.splice(1, 0, '${CLI_MAIN}'); require('${CLI_MAIN}')`
  const { stderr } = require('node:child_process').spawnSync(process.execPath, ['-e', script, 'ls'], {
    env: { ...process.env, HALOCKSMITH_URL: redis.url },
    encoding: 'utf8',
  })
  // The package has more than 400 modules.
  expect(Number(stderr)).toBeLessThan(80)
})
