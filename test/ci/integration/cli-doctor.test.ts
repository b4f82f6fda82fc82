import { spawn } from 'node:child_process'
import { hostname } from 'node:os'
import { describe, expect, onTestFinished, test } from 'vitest'
import { useCli } from '../../support/processes/cli.js'
import { RIGHTS, recipe } from '../../support/servers/acl-recipe.js'
import { startChangedServer } from '../../support/servers/changed-server.js'
import { useRedis } from '../../support/servers/redis.js'

/** What `halocksmith doctor` finds on one server. Several are in test/matrix/faults/cli-doctor.test.ts. */

const redis = useRedis({ args: ['--appendonly', 'yes', '--appendfsync', 'always'] })
const { start, call } = useCli(redis)

interface Finding {
  level: string
  what: string
  risk?: string
  remedy?: string
  unchecked?: true
}

/** Its exit code, and all that is more than a note. */
async function doctor(url = redis.url): Promise<{ code: number | null; found: Finding[] }> {
  const { code, out, err } = await start(['doctor', '--json', '--url', url]).ended
  expect(err).toBe('')
  const all: Finding[] = JSON.parse(out)
  const found = all.filter(({ level }) => level !== 'note')
  for (const one of found) expect(one).toEqual({ level: one.level, what: one.what, risk: expect.any(String), remedy: expect.any(String) })
  return { code, found }
}

const warning = (what: RegExp) => ({ code: 1, found: [expect.objectContaining({ level: 'warning', what: expect.stringMatching(what) })] })
const problem = (what: RegExp) => ({ code: 2, found: [expect.objectContaining({ level: 'problem', what: expect.stringMatching(what) })] })

test('nothing, where all is well', async () => {
  const { code, out } = await call('doctor')
  expect(out).toMatch(
    /^ok {7}one server: 127\.0\.0\.1:\d+\nok {7}127\.0\.0\.1:\d+ is (Redis|Valkey) \d.*\nok {7}a lock was taken and released\n$/,
  )
  expect(code).toBe(0)
  await redis.expectOnlyTokens()
})

test('no server, and a wrong password', async () => {
  expect(await doctor('redis://127.0.0.1:1')).toEqual(problem(/no locks can be had here: .*ECONNREFUSED/))
  expect(await doctor(redis.url.replace('//', '//nobody:wrong@'))).toEqual(problem(/no locks can be had here: .*(AUTH|PASS)/))
})

test('settings under which locks are forgotten', async () => {
  await redis.command('CONFIG', 'SET', 'maxmemory', '1gb', 'maxmemory-policy', 'allkeys-lru')
  onTestFinished(async () => void (await redis.command('CONFIG', 'SET', 'maxmemory', '0', 'maxmemory-policy', 'noeviction')))
  expect(await doctor()).toEqual(warning(/has maxmemory-policy allkeys-lru/))
  for (const [name, unsafe, safe] of [
    ['appendfsync', 'everysec', 'always'],
    ['appendonly', 'no', 'yes'],
  ] as const) {
    await redis.command('CONFIG', 'SET', 'maxmemory', '0', name, unsafe)
    onTestFinished(async () => void (await redis.command('CONFIG', 'SET', name, safe)))
    expect(await doctor()).toEqual(warning(/does not write each change to disk/))
    await redis.command('CONFIG', 'SET', name, safe)
  }
})

test('a clock that differs', async () => {
  const late = ['EVAL', "return {tostring(redis.call('TIME')[1] - 3600), '0'}", '0']
  const port = await startChangedServer(redis, (args) => (args[0] === 'TIME' ? late : args))
  expect(await doctor(`redis://127.0.0.1:${port}`)).toEqual(warning(/the clock of .* is 1h (\d+s )?behind this machine's/))
})

describe('missing rights', () => {
  const url = (user: string) => redis.url.replace('//', `//${user}:secret@`)

  test('none, with those of the guide', async () => {
    await redis.command('ACL', 'SETUSER', 'guide', 'on', '>secret', ...recipe)
    expect(await doctor(url('guide'))).toEqual({ code: 0, found: [] })
  })

  test.each([
    ['config', /^could not check whether .* writes each change to disk/],
    ['scan', /^could not check (whether .* has locks of halocksmith 2|which locks are held)/],
    ['info', /^could not check the server's settings/],
  ])('a check that needs %s is reported as skipped, with exit code 0', async (command, what) => {
    await redis.command('ACL', 'SETUSER', 'half', 'reset', 'on', '>secret', ...recipe, '+config|get', `-${command}`)
    const { code, out } = await start(['doctor', '--json', '--url', url('half')]).ended
    const skipped = (JSON.parse(out) as Finding[]).filter(({ unchecked }) => unchecked)
    expect(code, out).toBe(0)
    expect(skipped).not.toEqual([])
    for (const one of skipped) expect(one).toMatchObject({ level: 'note', what: expect.stringMatching(what), remedy: expect.any(String) })
  })

  test('to lock', async () => {
    const others = recipe.filter((word) => !/^\+eval/.test(word))
    expect(others.length).toBeLessThan(recipe.length)
    expect(RIGHTS).toContain('+evalsha')
    await redis.command('ACL', 'SETUSER', 'idle', 'on', '>secret', ...others, '+config|get')
    expect(await doctor(url('idle'))).toEqual(problem(/no lock could be taken: .*(NOPERM|permission)/))
  })
})

describe('a server that has CONFIG disabled', () => {
  const managed = useRedis({ shared: true, args: ['--appendonly', 'yes', '--appendfsync', 'always', '--rename-command', 'CONFIG', ''] })

  test('gets exit code 0', async () => {
    const { code, out } = await start(['doctor', '--url', managed.url]).ended
    expect(out).toMatch(/^skipped {2}could not check /m)
    expect(code, out).toBe(0)
  })
})

test('keys of halocksmith 2, and none of this version', async () => {
  await call('run', '--once', '--keep', '1h', 'report', '--', 'true')
  await call('run', 'x', '--', 'true')
  expect(await doctor()).toEqual({ code: 0, found: [] })
  for (const name of ['a', 'b', 'c', 'd']) await redis.command('SET', `__halocksmith:${name}`, '1700000000000', 'PX', '60000')
  expect(await doctor()).toEqual(warning(/has 4 locks of halocksmith 2: .*, …/))
})

describe('locks whose process has gone', () => {
  test('killed', async () => {
    const running = start(['run', 'x', '--', 'sh', '-c', 'echo ready; exec sleep 30'])
    await running.prints(/ready/)
    expect(await doctor()).toEqual({ code: 0, found: [] })
    running.child.kill('SIGKILL')
    await running.ended
    expect(await doctor()).toEqual(warning(new RegExp(`the lock "x" is held by process ${running.pid}, which has gone`)))
  })

  test('and another one has its number', async () => {
    const running = start(['run', 'x', '--', 'sh', '-c', 'echo ready; exec sleep 30'])
    await running.prints(/ready/)
    await new Promise((resolve) => setTimeout(resolve, 3_000))
    const later = spawn('sleep', ['30'])
    onTestFinished(() => void later.kill())
    const state: string[] = await redis.command('HGETALL', '__halocksmith:{x}')
    const at = state.findIndex((text) => text.includes(`["${hostname()}",${running.pid}]`))
    await redis.command('HSET', '__halocksmith:{x}', state[at - 1]!, state[at]!.replace(`${running.pid}]`, `${later.pid}]`))
    expect(await doctor()).toEqual(warning(new RegExp(`held by process ${later.pid}, which has gone`)))
  })
})
