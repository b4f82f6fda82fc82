import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { CLI_MAIN, PATIENT_REPLIES, useCli } from '../support/processes/cli.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'

/** `halocksmith run`, as scripts and crontabs call it. */

const redis = useRedis()
const { start, call, shell } = useCli(redis)

/** Scripts match on the beginning of this message. */
const BUSY = /^halocksmith: the lock "x" is busy: \S+:\d+ has held it for \d+m?s, since \d\d:\d\d:\d\d\n$/

/** A command that prints "ready" and runs until it is terminated. */
const HOLD = ['sh', '-c', 'echo ready; exec sleep 30']

describe('the command', () => {
  test('receives the lock name and fencing token, and its exit code is forwarded', async () => {
    const { code, out, err } = await call('run', 'a b', '--', 'sh', '-c', 'echo "$HALOCKSMITH_NAME $HALOCKSMITH_TOKEN"; exit 7')
    expect({ code, err }).toEqual({ code: 7, err: '' })
    expect(out).toMatch(/^a b \d{16}\n$/)
    await redis.expectOnlyTokens()
  })

  test('receives its arguments unchanged', async () => {
    const args = ['two words', '', '"quoted"', "it's", '$HOME', '*', '--', '--help', 'ünï\n']
    const { out } = await call('run', 'x', '--', process.execPath, '-p', 'JSON.stringify(process.argv.slice(1))', '--', ...args)
    expect(JSON.parse(out)).toEqual(args)
  })

  test('inherits stdin, stdout and other file descriptors', async () => {
    const { out, code } = await shell(
      `printf 'one\\ntwo\\n' | halocksmith run x -- cat - <(echo three) /dev/fd/5 5< <(echo four) | tr a-z A-Z`,
    ).exited
    expect({ out, code }).toEqual({ out: 'ONE\nTWO\nTHREE\nFOUR\n', code: 0 })
  })

  test('receives pipes in blocking mode', async () => {
    const flags = "grep -h flags /proc/self/fdinfo/[012] | grep -c '4...$'"
    const { out } = await shell(`true | halocksmith run x -- sh -c "${flags}" 2>&1 | cat`).exited
    if (process.platform === 'linux') expect(out).toBe('0\n')
  })

  test('causes exit code 127 if it is missing, and 126 if it is not executable', async () => {
    expect(await call('run', 'x', '--', './nothing')).toMatchObject({
      code: 127,
      err: 'halocksmith: ./nothing: command not found\n',
    })
    expect(await call('run', 'x', '--', '/etc/passwd')).toMatchObject({
      code: 126,
      err: 'halocksmith: /etc/passwd: permission denied\n',
    })
    expect(await call('run', 'x', '--', '/etc/passwd/x')).toMatchObject({
      code: 126,
      err: 'halocksmith: /etc/passwd/x: cannot execute: not a directory\n',
    })
  })
})

describe('a busy lock', () => {
  test('fails immediately with --no-wait, with a configurable exit code', async () => {
    await start(['run', 'x', '--', ...HOLD]).waitForOutput(/ready/)
    const timedOut = start(['run', '--wait', '2s', '--conflict-exit-code=9', 'x', '--', 'true'], PATIENT_REPLIES).exited
    expect(await start(['run', '--no-wait', 'x', '--', 'echo', 'never'], PATIENT_REPLIES).exited).toEqual({
      code: 1,
      signal: null,
      out: '',
      err: expect.stringMatching(BUSY),
    })
    // No output, because cron would mail it.
    expect(await call('run', '--no-wait', '--conflict-exit-code', '0', 'x', '--', 'true')).toMatchObject({ code: 0, err: '' })
    expect(await timedOut).toMatchObject({
      code: 9,
      err: expect.stringMatching(/^halocksmith: the lock "x" was busy for 2000 ms: \S+:\d+ has held it for /),
    })
  })

  test('is reported with the number of holders and the oldest holder', async () => {
    await start(['run', '--slots', '2', 'x', '--', ...HOLD]).waitForOutput(/ready/)
    const firstPid = JSON.parse((await call('ls', '--json')).out).held[0].pid
    await start(['run', '--slots', '2', 'x', '--', ...HOLD]).waitForOutput(/ready/)
    const { err } = await start(['run', '--slots', '2', '--no-wait', 'x', '--', 'true'], PATIENT_REPLIES).exited
    expect(err).toMatch(new RegExp(`^halocksmith: the lock "x" is busy: \\S+:${firstPid} has held it for .* \\(oldest of 2 holders\\)\n$`))
  })

  test('is waited for', async () => {
    const first = start(['run', 'x', '--', 'sh', '-c', 'echo ready; sleep 1; date +%s%N'])
    await first.waitForOutput(/ready/)
    const { out, code } = await call('run', 'x', '--', 'date', '+%s%N')
    expect(code).toBe(0)
    expect(BigInt(out)).toBeGreaterThan(BigInt((await first.exited).out.split('\n')[1]!))
  })
})

test('warns when a nested run waits for the lock that its parent holds', async () => {
  const nested = start(['run', 'x', '--', process.execPath, CLI_MAIN, 'run', 'x', '--', 'true'])
  await nested.waitForOutput(/waiting for "x", which is held by a parent command/)
})

test('--slots limits the number of concurrent holders', async () => {
  const holders = [1, 2].map(() => start(['run', '--slots', '2', 'x', '--', ...HOLD]))
  await Promise.all(holders.map((holder) => holder.waitForOutput(/ready/)))
  expect(await call('run', '--slots=2', '--no-wait', 'x', '--', 'true')).toMatchObject({ code: 1 })
  expect(await call('run', '--slots=3', '--no-wait', 'x', '--', 'true')).toMatchObject({ code: 0 })
})

test('--shared admits other shared holders, but no exclusive holder', async () => {
  await start(['run', '--shared', 'x', '--', ...HOLD]).waitForOutput(/ready/)
  expect(await call('run', '--shared', '--no-wait', 'x', '--', 'true')).toMatchObject({ code: 0 })
  expect(await call('run', '--no-wait', 'x', '--', 'true')).toMatchObject({ code: 1 })
})

describe('--once', () => {
  const once = (...args: string[]) => ['run', '--once', '--keep', '1h', ...args]

  test('skips a completed job without output that cron would mail', async () => {
    expect(await call(...once('x', '--', 'echo', 'done'))).toMatchObject({ code: 0, out: 'done\n' })
    expect(await call(...once('x', '--', 'echo', 'again'))).toEqual({ code: 0, signal: null, out: '', err: '' })
  })

  test('reruns a failed job', async () => {
    expect(await call(...once('x', '--', 'sh', '-c', 'exit 3'))).toMatchObject({ code: 3, err: '' })
    expect(await call(...once('x', '--', 'echo', 'again'))).toMatchObject({ code: 0, out: 'again\n' })
  })

  test('skips a running job; with --wait, waits for the job and reruns it if it failed', async () => {
    const triggerFile = join(process.env.HALOCKSMITH_RUN_DIR!, `end-${process.pid}`)
    const first = start(once('x', '--', 'sh', '-c', 'echo ready; until [ -e "$0" ]; do sleep 0.1; done; exit 3', triggerFile))
    await first.waitForOutput(/ready/)
    const waiting = start(once('--wait', '1m', 'x', '--', 'echo', 'retried'))
    await until(async () => (await redis.keys('*:queue')).length === 1, { description: 'the second command is queued', timeoutMs: 20_000 })
    expect(await call(...once('x', '--', 'echo', 'never'))).toMatchObject({ code: 0, out: '' })
    writeFileSync(triggerFile, '')
    expect(await first.exited).toMatchObject({ code: 3 })
    expect(await waiting.exited).toMatchObject({ code: 0, out: 'retried\n' })
    expect(await call(...once('--wait', '1m', 'x', '--', 'echo', 'never'))).toMatchObject({ code: 0, out: '' })
  })
})

describe('--every', () => {
  const every = (...args: string[]) => ['run', '--every', '1h', ...args]

  test('runs the job once per interval, and again after a failure', async () => {
    expect(await call(...every('x', '--', 'sh', '-c', 'exit 3'))).toMatchObject({ code: 3 })
    expect(await call(...every('x', '--', 'echo', 'done'))).toMatchObject({ code: 0, out: 'done\n' })
    expect(await call(...every('x', '--', 'echo', 'again'))).toEqual({ code: 0, signal: null, out: '', err: '' })
    expect(await call('run', '--every', '0', 'x', '--', 'true')).toMatchObject({ code: 64 })
    expect(await call(...every('--once', 'x', '--', 'true'))).toMatchObject({ code: 64 })
  })

  test('waits for the current run, and takes over when that process is killed', async () => {
    const first = start(every('--ttl', '2s', '--grace', '1s', 'x', '--', 'sh', '-c', 'echo ready; exec sleep 60'))
    await first.waitForOutput(/ready/)
    const waiting = start(every('x', '--', 'echo', 'taken over'))
    await until(async () => (await redis.keys('*:queue')).length === 1, { description: 'the second command is queued', timeoutMs: 20_000 })
    first.child.kill('SIGKILL')
    expect(await waiting.exited).toMatchObject({ code: 0, out: 'taken over\n' })
  })
})

describe('a usage error exits with 64 before contacting the server', () => {
  test.each([
    [['run'], 'run requires a lock name'],
    [['run', '--wait', 'soon', 'x', '--', 'true'], '--wait must be a duration such as 90, 90s, 5m or 1h30m. Received "soon"'],
    [['rnu', 'x'], 'unknown command rnu. Did you mean run?'],
  ])('%j', async (args, message) => {
    // Nothing listens on this port.
    const { code, err, out } = await start(args, { env: { HALOCKSMITH_URL: 'redis://127.0.0.1:1' } }).exited
    expect({ code, out }).toEqual({ code: 64, out: '' })
    expect(err).toMatch(/^halocksmith: .*\n$/)
    expect(err).toContain(message)
  })
})
