import { spawn } from 'node:child_process'
import { hostname } from 'node:os'
import { describe, expect, onTestFinished, test } from 'vitest'
import { useCli } from '../support/processes/cli.js'
import { ACL_RULES, COMMAND_PERMISSIONS } from '../support/servers/acl-rules.js'
import { useRedis } from '../support/servers/redis.js'
import { startRewritingProxy } from '../support/servers/rewriting-proxy.js'

/** `halocksmith doctor` against a single server. Topologies with several servers are tested in test/cli/faults/doctor.ci.test.ts. */

const redis = useRedis({ args: ['--appendonly', 'yes', '--appendfsync', 'always'] })
const { start, call } = useCli(redis)

interface Finding {
  level: string
  what: string
  risk?: string
  remedy?: string
  unchecked?: true
}

/** Runs `doctor` and returns its exit code and all findings above the level "note". */
async function doctor(url = redis.url, ...flags: string[]): Promise<{ code: number | null; findings: Finding[] }> {
  const { code, out, err } = await start(['doctor', '--json', '--url', url, ...flags]).exited
  expect(err).toBe('')
  const all: Finding[] = JSON.parse(out)
  const findings = all.filter(({ level }) => level !== 'note')
  for (const finding of findings)
    expect(finding).toEqual({ level: finding.level, what: finding.what, risk: expect.any(String), remedy: expect.any(String) })
  return { code, findings }
}

const warning = (what: RegExp) => ({
  code: 1,
  findings: [expect.objectContaining({ level: 'warning', what: expect.stringMatching(what) })],
})
const problem = (what: RegExp) => ({
  code: 2,
  findings: [expect.objectContaining({ level: 'problem', what: expect.stringMatching(what) })],
})

test('reports no problems for a healthy server', async () => {
  const { code, out } = await call('doctor')
  expect(out).toMatch(
    /^ok {7}single server: 127\.0\.0\.1:\d+\nok {7}127\.0\.0\.1:\d+ is (Redis|Valkey) \d.*\nok {7}acquired and released a test lock\n(ok {7}.* takes [\d.]+ ms\n){2}$/,
  )
  expect(code).toBe(0)
  await redis.expectOnlyTokens()
})

test('reports an unreachable server and a wrong password', async () => {
  expect(await doctor('redis://127.0.0.1:1')).toEqual(problem(/cannot use Redis: .*ECONNREFUSED/))
  expect(await doctor(redis.url.replace('//', '//nobody:wrong@'))).toEqual(problem(/cannot use Redis: .*(AUTH|PASS)/))
})

test('notes eviction and persistence settings that can lose locks, and warns about them without a grace period', async () => {
  const expectLoss = async (what: RegExp) => {
    const { code, out } = await call('doctor')
    expect({ code, notes: out.match(/^note .*/gm) }).toEqual({ code: 0, notes: [expect.stringMatching(what)] })
    expect(await doctor(redis.url, '--grace-period', '0')).toEqual(warning(what))
  }
  await redis.command('CONFIG', 'SET', 'maxmemory', '1gb', 'maxmemory-policy', 'allkeys-lru')
  onTestFinished(async () => void (await redis.command('CONFIG', 'SET', 'maxmemory', '0', 'maxmemory-policy', 'noeviction')))
  await expectLoss(/has maxmemory-policy allkeys-lru/)
  for (const [name, unsafe, safe] of [
    ['appendfsync', 'everysec', 'always'],
    ['no-appendfsync-on-rewrite', 'yes', 'no'],
    ['appendonly', 'no', 'yes'],
  ] as const) {
    await redis.command('CONFIG', 'SET', 'maxmemory', '0', name, unsafe)
    onTestFinished(async () => void (await redis.command('CONFIG', 'SET', name, safe)))
    await expectLoss(/does not sync every write to disk/)
    await redis.command('CONFIG', 'SET', name, safe)
  }
})

test('warns about clock skew', async () => {
  const skewedTime = ['EVAL', "return {tostring(redis.call('TIME')[1] - 3600), '0'}", '0']
  const port = await startRewritingProxy(redis, (args) => (args[0] === 'TIME' ? skewedTime : args))
  expect(await doctor(`redis://127.0.0.1:${port}`)).toEqual(warning(/the clock of .* is 1h (\d+s )?behind the local clock/))
})

describe('missing permissions', () => {
  const url = (user: string) => redis.url.replace('//', `//${user}:secret@`)

  test('reports none with the ACL rules from the guide', async () => {
    await redis.command('ACL', 'SETUSER', 'guide', 'on', '>secret', ...ACL_RULES)
    expect(await doctor(url('guide'))).toEqual({ code: 0, findings: [] })
  })

  test.each([
    ['config', /^could not check whether .* syncs every write to disk/],
    ['scan', /^could not check (whether .* has halocksmith 2 locks|which locks are held)/],
    ['info', /^could not check the server's settings/],
  ])('a check that needs %s is reported as skipped, with exit code 0', async (command, what) => {
    await redis.command('ACL', 'SETUSER', 'half', 'reset', 'on', '>secret', ...ACL_RULES, '+config|get', `-${command}`)
    const { code, out } = await start(['doctor', '--json', '--url', url('half')]).exited
    const skipped = (JSON.parse(out) as Finding[]).filter(({ unchecked }) => unchecked)
    expect(code, out).toBe(0)
    expect(skipped).not.toEqual([])
    for (const finding of skipped)
      expect(finding).toMatchObject({ level: 'note', what: expect.stringMatching(what), remedy: expect.any(String) })
  })

  test('reports a user that cannot run scripts', async () => {
    const others = ACL_RULES.filter((rule) => !/^\+eval/.test(rule))
    expect(others.length).toBeLessThan(ACL_RULES.length)
    expect(COMMAND_PERMISSIONS).toContain('+evalsha')
    await redis.command('ACL', 'SETUSER', 'idle', 'on', '>secret', ...others, '+config|get')
    expect(await doctor(url('idle'))).toEqual(problem(/failed to acquire a test lock: .*(NOPERM|permission)/))
  })
})

describe('a server that has CONFIG disabled', () => {
  const managed = useRedis({ shared: true, args: ['--appendonly', 'yes', '--appendfsync', 'always', '--rename-command', 'CONFIG', ''] })

  test('gets exit code 0', async () => {
    const { code, out } = await start(['doctor', '--url', managed.url]).exited
    expect(out).toMatch(/^skipped {2}could not check /m)
    expect(code, out).toBe(0)
  })
})

test('warns about halocksmith 2 keys, but not about keys of this version', async () => {
  await call('run', '--once', '--keep', '1h', 'report', '--', 'true')
  await call('run', 'x', '--', 'true')
  // What a holder of the v2 API writes.
  await redis.command('SET', '__halocksmith:e', '1700000000.1700000000000000', 'PX', '60000')
  expect(await doctor()).toEqual({ code: 0, findings: [] })
  for (const name of ['a', 'b', 'c', 'd']) await redis.command('SET', `__halocksmith:${name}`, '1700000000000', 'PX', '60000')
  expect(await doctor()).toEqual(warning(/has 4 lock keys from halocksmith 2: .*, …/))
})

describe('locks held by a dead process', () => {
  test('are reported after the process is killed', async () => {
    const running = start(['run', 'x', '--', 'sh', '-c', 'echo ready; exec sleep 30'])
    await running.waitForOutput(/ready/)
    expect(await doctor()).toEqual({ code: 0, findings: [] })
    running.child.kill('SIGKILL')
    await running.exited
    expect(await doctor()).toEqual(warning(new RegExp(`lock "x" is held by process ${running.pid}, which has exited`)))
  })

  test('are reported when another process has reused the pid', async () => {
    const running = start(['run', 'x', '--', 'sh', '-c', 'echo ready; exec sleep 30'])
    await running.waitForOutput(/ready/)
    await new Promise((resolve) => setTimeout(resolve, 3_000))
    const pidReuser = spawn('sleep', ['30'])
    onTestFinished(() => void pidReuser.kill())
    const state: string[] = await redis.command('HGETALL', '__halocksmith:{x}')
    const index = state.findIndex((text) => text.includes(`["${hostname()}",${running.pid}]`))
    await redis.command('HSET', '__halocksmith:{x}', state[index - 1]!, state[index]!.replace(`${running.pid}]`, `${pidReuser.pid}]`))
    expect(await doctor()).toEqual(warning(new RegExp(`held by process ${pidReuser.pid}, which has exited`)))
  })
})
