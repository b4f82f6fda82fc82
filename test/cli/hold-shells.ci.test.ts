import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { createTempDir } from '../support/file/temp-dir.js'
import { CLI_MAIN, type CliResult, useCli } from '../support/processes/cli.js'
import { usePostgres } from '../support/servers/postgres.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'

/** `halocksmith hold` in scripts of several shells, and on every kind of store. */

const redis = useRedis()
const { start, call, shell } = useCli(redis)
const HOLD = 'halocksmith hold x || exit'
const READY = 'echo ready; exec sleep 60'

/** Returns the process id of the hold daemon. */
async function getDaemonPid(env = {}): Promise<number> {
  const { held } = JSON.parse((await start(['show', '--json', 'x'], { env }).exited).out)
  return held[0].pid
}

const isFree = async (): Promise<boolean> => (await call('run', '-n', 'x', '--', 'true')).code === 0

/** Writes a script that has `halocksmith` on its PATH, as if installed, and returns the script's path. */
function writeScript(text: string): string {
  const dir = createTempDir('script')
  writeFileSync(join(dir, 'halocksmith'), `#!/bin/sh\nexec "${process.execPath}" "${CLI_MAIN}" "$@"\n`, { mode: 0o755 })
  const file = join(dir, 'script.sh')
  writeFileSync(file, `PATH="${dir}:$PATH"\n${text}\n`)
  return file
}

test.for(['bash', 'zsh', 'dash'])('a %s script holds the lock until it exits, also with set -e', async (name, { skip }) => {
  if (spawnSync(name, ['-c', 'true']).error !== undefined) skip(`${name} is not installed`)
  const file = writeScript('set -eu\nhalocksmith hold -n x\nhalocksmith run -n x -- true || echo "busy $?"\necho done')
  expect(await shell(`${name} ${file}; echo "code $?"`).exited).toMatchObject({ out: 'busy 1\ndone\ncode 0\n' })
  expect(await call('run', '-w', '5', 'x', '--', 'true')).toMatchObject({ code: 0 })
})

describe('the process that owns the lock', () => {
  test('is the calling subshell, or the process given by --pid', async () => {
    const inSubshell = (options: string, waitSeconds: number) =>
      `(halocksmith hold ${options} x; true); halocksmith run -w ${waitSeconds} x -- echo free || echo busy`
    // The wait is shorter than the lease, so only a release can end it.
    expect((await shell(inSubshell('', 20)).exited).out).toBe('free\n')
    expect((await shell(inSubshell('--pid $$', 2)).exited).out).toBe('busy\n')
  })

  test('can call hold again for a lock that it holds', async () => {
    expect(await shell(`${HOLD}; ${HOLD}; echo done`).exited).toMatchObject({ code: 0, out: 'done\n', err: '' })
  })

  test('cannot be a wrapper that exits with the invocation', async () => {
    const { out, err } = await shell(`timeout 60 "${process.execPath}" "${CLI_MAIN}" hold x || echo "code $?"`).exited
    expect({ out, err }).toEqual({
      out: 'code 64\n',
      err: expect.stringMatching(/hold was started by timeout, which exits as soon as hold does\. .* --pid \$\$\n$/),
    })
  })

  test('cannot be process 1 or a nonexistent process', async () => {
    expect(await call('hold', '--pid', '1', 'x')).toMatchObject({ code: 64, err: expect.stringContaining('--init') })
    expect(await call('hold', '--pid', String(2 ** 31 - 1), 'x')).toMatchObject({
      code: 64,
      err: expect.stringContaining('no such process'),
    })
  })
})

describe('when the script is killed', () => {
  test('the lock stays held until its foreground process exits', async () => {
    // The script gets a stdin, as in a terminal. A shell gives background processes none, which tells them apart.
    const work = `sh -c 'echo "at $$"; exec sleep 60 > /dev/null 2>&1'; true`
    const running = shell(`sleep 60 2> /dev/null | (${HOLD}; echo "ready $BASHPID"; ${work})`)
    const pid = Number(await running.waitForOutput(/ready (\d+)/))
    const orphanPid = Number(await running.waitForOutput(/at (\d+)/))
    const { held } = JSON.parse((await call('show', '--json', 'x')).out)
    expect(held).toMatchObject([{ metadata: { script: String(pid) } }])
    process.kill(pid, 'SIGKILL')
    expect(await isFree()).toBe(false)
    process.kill(orphanPid, 'SIGKILL')
    await until(isFree, { timeoutMs: 20_000 })
  })

  test('the lock is released immediately if only background processes remain', async () => {
    const running = shell(`${HOLD}; sleep 60 > /dev/null 2>&1 & echo "ready $$ $!"; sleep 60 > /dev/null 2>&1 < /dev/null`)
    const [pid, orphanPid] = (await running.waitForOutput(/ready (\d+ \d+)/)).split(' ').map(Number) as [number, number]
    await until(async () => !(await isFree()), { description: 'the script holds the lock', timeoutMs: 20_000 })
    process.kill(pid, 'SIGKILL')
    await until(isFree, { timeoutMs: 20_000 })
    process.kill(orphanPid, 'SIGKILL')
  })

  test('while waiting, its claim leaves the queue', async () => {
    const first = shell(`${HOLD}; ${READY}`)
    await first.waitForOutput(/ready/)
    const second = shell(`echo "$$"; ${HOLD}; ${READY}`)
    await until(async () => (await redis.keys('*:queue')).length === 1, { description: 'the second script is waiting', timeoutMs: 20_000 })
    process.kill(second.pid, 'SIGKILL')
    await until(async () => (await redis.keys('*:queue')).length === 0, { description: 'the queue is empty', timeoutMs: 20_000 })
  })
})

/** Defines the tests that run on every store. */
function testStore(getUrl: () => string): void {
  const env = () => ({ HALOCKSMITH_URL: getUrl() })
  const next = (): Promise<CliResult> => start(['run', '-w', '60', 'x', '--', 'echo', 'next'], { env: env() }).exited

  test('holds the lock until the script exits', async () => {
    const busy = 'halocksmith run -n x -- true || echo "busy $?"'
    expect(await shell(`${HOLD}; ${busy}; echo done`, { env: env() }).exited).toMatchObject({ code: 0, out: 'busy 1\ndone\n' })
    expect(await next()).toMatchObject({ code: 0, out: 'next\n' })
  })

  test('when the hold daemon is killed, the script is terminated before the next holder starts', async () => {
    const running = shell(`halocksmith hold --ttl 2s --grace 1s x || exit; trap 'echo ended; exit 5' TERM; echo ready; sleep 60`, {
      env: env(),
    })
    await running.waitForOutput(/ready/)
    process.kill(await getDaemonPid(env()), 'SIGKILL')
    expect(await next()).toMatchObject({ code: 0, out: 'next\n' })
    expect(running.out).toBe('ready\nended\n')
  })
}

describe('on SQLite', () => {
  let url = ''
  testStore(() => (url ||= `file:${createTempDir()}`))
})

describe('on PostgreSQL', () => {
  const postgres = usePostgres()
  testStore(() => postgres.server.url())
})

describe('on Redis', () => {
  testStore(() => redis.url)
})
