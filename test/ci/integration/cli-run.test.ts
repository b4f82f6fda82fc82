import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { MAIN, useCli } from '../../support/processes/cli.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'

/** `halocksmith run`, as scripts and cron tables call it. */

const redis = useRedis()
const { start, call, shell } = useCli(redis)

/** Scripts know it by its beginning. */
const BUSY = /^halocksmith: the lock "x" is busy: \S+:\d+ has held it for \d+m?s, since \d\d:\d\d:\d\d\n$/

/** A command that says when it runs, until it is told to end. */
const HOLD = ['sh', '-c', 'echo ready; exec sleep 30']

describe('the command', () => {
  test('has the name and the token, and its exit code is that of the call', async () => {
    const { code, out, err } = await call('run', 'a b', '--', 'sh', '-c', 'echo "$HALOCKSMITH_NAME $HALOCKSMITH_TOKEN"; exit 7')
    expect({ code, err }).toEqual({ code: 7, err: '' })
    expect(out).toMatch(/^a b \d{16}\n$/)
    await redis.expectOnlyTokens()
  })

  test('gets its arguments as they are', async () => {
    const args = ['two words', '', '"quoted"', "it's", '$HOME', '*', '--', '--help', 'ünï\n']
    const { out } = await call('run', 'x', '--', process.execPath, '-p', 'JSON.stringify(process.argv.slice(1))', '--', ...args)
    expect(JSON.parse(out)).toEqual(args)
  })

  test('has the input, the output, and other open files', async () => {
    const { out, code } = await shell(
      `printf 'one\\ntwo\\n' | halocksmith run x -- cat - <(echo three) /dev/fd/5 5< <(echo four) | tr a-z A-Z`,
    ).ended
    expect({ out, code }).toEqual({ out: 'ONE\nTWO\nTHREE\nFOUR\n', code: 0 })
  })

  test('reads and writes pipes that wait', async () => {
    const flags = "grep -h flags /proc/self/fdinfo/[012] | grep -c '4...$'"
    const { out } = await shell(`true | halocksmith run x -- sh -c "${flags}" 2>&1 | cat`).ended
    if (process.platform === 'linux') expect(out).toBe('0\n')
  })

  test('which is not there, or may not be executed', async () => {
    expect(await call('run', 'x', '--', './nothing')).toMatchObject({
      code: 127,
      err: 'halocksmith: ./nothing: there is no such command\n',
    })
    expect(await call('run', 'x', '--', '/etc/passwd')).toMatchObject({
      code: 126,
      err: 'halocksmith: /etc/passwd: it may not be executed\n',
    })
    expect(await call('run', 'x', '--', '/etc/passwd/x')).toMatchObject({
      code: 126,
      err: "halocksmith: /etc/passwd/x: it can't be started: not a directory\n",
    })
  })
})

describe('a busy lock', () => {
  test('with --no-wait ends at once, with a code of your choice', async () => {
    await start(['run', 'x', '--', ...HOLD]).prints(/ready/)
    expect(await call('run', '--no-wait', 'x', '--', 'echo', 'never')).toEqual({
      code: 1,
      signal: null,
      out: '',
      err: expect.stringMatching(BUSY),
    })
    // Cron would send a mail.
    expect(await call('run', '--no-wait', '--conflict-exit-code', '0', 'x', '--', 'true')).toMatchObject({ code: 0, err: '' })
    const late = await call('run', '--wait', '300ms', '--conflict-exit-code=9', 'x', '--', 'true')
    expect(late).toMatchObject({
      code: 9,
      err: expect.stringMatching(/^halocksmith: the lock "x" was busy for 300 ms: \S+:\d+ has held it for /),
    })
  })

  test('tells how many hold it, and who was first', async () => {
    await start(['run', '--slots', '2', 'x', '--', ...HOLD]).prints(/ready/)
    const first = JSON.parse((await call('ls', '--json')).out).held[0].pid
    await start(['run', '--slots', '2', 'x', '--', ...HOLD]).prints(/ready/)
    const { err } = await call('run', '--slots', '2', '--no-wait', 'x', '--', 'true')
    expect(err).toMatch(new RegExp(`^halocksmith: the lock "x" is busy: \\S+:${first} has held it for .*, and 1 more after that\n$`))
  })

  test('is waited for', async () => {
    const first = start(['run', 'x', '--', 'sh', '-c', 'echo ready; sleep 1; date +%s%N'])
    await first.prints(/ready/)
    const { out, code } = await call('run', 'x', '--', 'date', '+%s%N')
    expect(code).toBe(0)
    expect(BigInt(out)).toBeGreaterThan(BigInt((await first.ended).out.split('\n')[1]!))
  })
})

test('a command that waits for itself is told', async () => {
  const nested = start(['run', 'x', '--', process.execPath, MAIN, 'run', 'x', '--', 'true'])
  await nested.prints(/waiting for "x", which is held by the command that has called this one/)
})

test('--slots lets so many in', async () => {
  const all = [1, 2].map(() => start(['run', '--slots', '2', 'x', '--', ...HOLD]))
  await Promise.all(all.map((one) => one.prints(/ready/)))
  expect(await call('run', '--slots=2', '--no-wait', 'x', '--', 'true')).toMatchObject({ code: 1 })
  expect(await call('run', '--slots=3', '--no-wait', 'x', '--', 'true')).toMatchObject({ code: 0 })
})

test('--shared lets in those that share, and nobody else', async () => {
  await start(['run', '--shared', 'x', '--', ...HOLD]).prints(/ready/)
  expect(await call('run', '--shared', '--no-wait', 'x', '--', 'true')).toMatchObject({ code: 0 })
  expect(await call('run', '--no-wait', 'x', '--', 'true')).toMatchObject({ code: 1 })
})

describe('--once', () => {
  const once = (...args: string[]) => ['run', '--once', '--keep', '1h', ...args]

  test('skips what was done, without a word that cron would mail', async () => {
    expect(await call(...once('x', '--', 'echo', 'done'))).toMatchObject({ code: 0, out: 'done\n' })
    expect(await call(...once('x', '--', 'echo', 'again'))).toEqual({ code: 0, signal: null, out: '', err: '' })
  })

  test('runs again what has failed', async () => {
    expect(await call(...once('x', '--', 'sh', '-c', 'exit 3'))).toMatchObject({ code: 3, err: '' })
    expect(await call(...once('x', '--', 'echo', 'again'))).toMatchObject({ code: 0, out: 'again\n' })
  })

  test('skips what runs now; with --wait it waits for that, and does it when it failed', async () => {
    const end = join(process.env.HALOCKSMITH_RUN_FOLDER!, `end-${process.pid}`)
    const first = start(once('x', '--', 'sh', '-c', 'echo ready; until [ -e "$0" ]; do sleep 0.1; done; exit 3', end))
    await first.prints(/ready/)
    const waiting = start(once('--wait', '1m', 'x', '--', 'echo', 'mended'))
    await until(async () => (await redis.keys('*:queue')).length === 1, { what: 'it waits', timeoutMs: 20_000 })
    expect(await call(...once('x', '--', 'echo', 'never'))).toMatchObject({ code: 0, out: '' })
    writeFileSync(end, '')
    expect(await first.ended).toMatchObject({ code: 3 })
    expect(await waiting.ended).toMatchObject({ code: 0, out: 'mended\n' })
    expect(await call(...once('--wait', '1m', 'x', '--', 'echo', 'never'))).toMatchObject({ code: 0, out: '' })
  })
})

describe('--every', () => {
  const every = (...args: string[]) => ['run', '--every', '1h', ...args]

  test('runs it once in a period, and again what has failed', async () => {
    expect(await call(...every('x', '--', 'sh', '-c', 'exit 3'))).toMatchObject({ code: 3 })
    expect(await call(...every('x', '--', 'echo', 'done'))).toMatchObject({ code: 0, out: 'done\n' })
    expect(await call(...every('x', '--', 'echo', 'again'))).toEqual({ code: 0, signal: null, out: '', err: '' })
    expect(await call('run', '--every', '0', 'x', '--', 'true')).toMatchObject({ code: 64 })
    expect(await call(...every('--once', 'x', '--', 'true'))).toMatchObject({ code: 64 })
  })

  test('waits for who runs it now, and takes over when that one is killed', async () => {
    const first = start(every('--ttl', '2s', '--grace', '1s', 'x', '--', 'sh', '-c', 'echo ready; exec sleep 60'))
    await first.prints(/ready/)
    const waiting = start(every('x', '--', 'echo', 'taken over'))
    await until(async () => (await redis.keys('*:queue')).length === 1, { what: 'it waits', timeoutMs: 20_000 })
    first.child.kill('SIGKILL')
    expect(await waiting.ended).toMatchObject({ code: 0, out: 'taken over\n' })
  })
})

describe('wrong usage ends with 64, before a server is asked', () => {
  test.each([
    [['run'], 'run needs the name of a lock'],
    [['run', '--wait', 'soon', 'x', '--', 'true'], '--wait must be a time such as 90, 90s, 5m or 1h30m, and not "soon"'],
    [['rnu', 'x'], 'there is no command rnu: did you mean run?'],
  ])('%j', async (args, message) => {
    // Nobody listens there.
    const { code, err, out } = await start(args, { env: { HALOCKSMITH_URL: 'redis://127.0.0.1:1' } }).ended
    expect({ code, out }).toEqual({ code: 64, out: '' })
    expect(err).toMatch(/^halocksmith: .*\n$/)
    expect(err).toContain(message)
  })
})
