import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { tempFolder } from '../../support/file/sqlite.js'
import { type CliEnd, MAIN, useCli } from '../../support/processes/cli.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'

/** `halocksmith hold` in scripts of several shells, and on all kinds of stores. */

const redis = useRedis()
const { start, call, shell } = useCli(redis)
const LINE = 'halocksmith hold x || exit'
const READY = 'echo ready; exec sleep 60'

/** The process that keeps it. */
async function keeper(env = {}): Promise<number> {
  const { held } = JSON.parse((await start(['show', '--json', 'x'], { env }).ended).out)
  return held[0].pid
}

const isFree = async (): Promise<boolean> => (await call('run', '-n', 'x', '--', 'true')).code === 0

/** The path of a script that finds the command, as one that is installed. */
function script(text: string): string {
  const folder = tempFolder('script')
  writeFileSync(join(folder, 'halocksmith'), `#!/bin/sh\nexec "${process.execPath}" "${MAIN}" "$@"\n`, { mode: 0o755 })
  const file = join(folder, 'script.sh')
  writeFileSync(file, `PATH="${folder}:$PATH"\n${text}\n`)
  return file
}

test.for(['bash', 'zsh', 'dash'])('a script of %s has it until it ends, also with set -e', async (name, { skip }) => {
  if (spawnSync(name, ['-c', 'true']).error !== undefined) skip(`there is no ${name}`)
  const file = script('set -eu\nhalocksmith hold -n x\nhalocksmith run -n x -- true || echo "busy $?"\necho done')
  expect(await shell(`${name} ${file}; echo "code $?"`).ended).toMatchObject({ out: 'busy 1\ndone\ncode 0\n' })
  expect(await call('run', '-w', '5', 'x', '--', 'true')).toMatchObject({ code: 0 })
})

describe('the process that has it', () => {
  test('is a subshell that has called, or what --pid says', async () => {
    const inside = (options: string) => `(halocksmith hold ${options} x; true); halocksmith run -w 2 x -- echo free || echo busy`
    expect((await shell(inside('')).ended).out).toBe('free\n')
    expect((await shell(inside('--pid $$')).ended).out).toBe('busy\n')
  })

  test('may ask again for what it has', async () => {
    expect(await shell(`${LINE}; ${LINE}; echo done`).ended).toMatchObject({ code: 0, out: 'done\n', err: '' })
  })

  test('is not a program that ends with the call', async () => {
    const { out, err } = await shell(`timeout 60 "${process.execPath}" "${MAIN}" hold x || echo "code $?"`).ended
    expect({ out, err }).toEqual({
      out: 'code 64\n',
      err: expect.stringMatching(/timeout has called it, and ends with it: .* --pid \$\$\n$/),
    })
  })

  test('is neither process 1 nor none', async () => {
    expect(await call('hold', '--pid', '1', 'x')).toMatchObject({ code: 64, err: expect.stringContaining('--init') })
    expect(await call('hold', '--pid', String(2 ** 31 - 1), 'x')).toMatchObject({
      code: 64,
      err: expect.stringContaining('no such process'),
    })
  })
})

describe('a script that is killed', () => {
  test('leaves the lock to the program that it was running', async () => {
    // With an input, as in a terminal: a shell gives none to what runs in the background.
    const work = `sh -c 'echo "at $$"; exec sleep 60 > /dev/null 2>&1'; true`
    const running = shell(`sleep 60 2> /dev/null | (${LINE}; echo "ready $BASHPID"; ${work})`)
    const pid = Number(await running.prints(/ready (\d+)/))
    const left = Number(await running.prints(/at (\d+)/))
    const { held } = JSON.parse((await call('show', '--json', 'x')).out)
    expect(held).toMatchObject([{ metadata: { script: String(pid) } }])
    process.kill(pid, 'SIGKILL')
    expect(await isFree()).toBe(false)
    process.kill(left, 'SIGKILL')
    await until(isFree, { timeoutMs: 20_000 })
  })

  test('frees it at once if it has left something in the background', async () => {
    const running = shell(`${LINE}; sleep 60 > /dev/null 2>&1 & echo "ready $$ $!"; sleep 60 > /dev/null 2>&1 < /dev/null`)
    const [pid, left] = (await running.prints(/ready (\d+ \d+)/)).split(' ').map(Number) as [number, number]
    await until(async () => !(await isFree()), { what: 'it has the lock', timeoutMs: 20_000 })
    process.kill(pid, 'SIGKILL')
    await until(isFree, { timeoutMs: 20_000 })
    process.kill(left, 'SIGKILL')
  })

  test('while it waits, leaves the queue', async () => {
    const first = shell(`${LINE}; ${READY}`)
    await first.prints(/ready/)
    const second = shell(`echo "$$"; ${LINE}; ${READY}`)
    await until(async () => (await redis.keys('*:queue')).length === 1, { what: 'it waits', timeoutMs: 20_000 })
    process.kill(second.pid, 'SIGKILL')
    await until(async () => (await redis.keys('*:queue')).length === 0, { what: 'it waits no more', timeoutMs: 20_000 })
  })
})

/** On stores of two other kinds the same holds. */
function onAnother(place: () => string): void {
  const env = () => ({ HALOCKSMITH_URL: place() })
  const next = (): Promise<CliEnd> => start(['run', '-w', '60', 'x', '--', 'echo', 'next'], { env: env() }).ended

  test('it is had until the script ends', async () => {
    const busy = 'halocksmith run -n x -- true || echo "busy $?"'
    expect(await shell(`${LINE}; ${busy}; echo done`, { env: env() }).ended).toMatchObject({ code: 0, out: 'busy 1\ndone\n' })
    expect(await next()).toMatchObject({ code: 0, out: 'next\n' })
  })

  test('a killed keeper ends the script before the next one enters', async () => {
    const running = shell(`halocksmith hold --ttl 2s --grace 1s x || exit; trap 'echo ended; exit 5' TERM; echo ready; sleep 60`, {
      env: env(),
    })
    await running.prints(/ready/)
    process.kill(await keeper(env()), 'SIGKILL')
    expect(await next()).toMatchObject({ code: 0, out: 'next\n' })
    expect(running.out).toBe('ready\nended\n')
  })
}

describe('in a folder', () => {
  let folder = ''
  onAnother(() => (folder ||= `file:${tempFolder()}`))
})

describe('in PostgreSQL', () => {
  const postgres = usePostgres()
  onAnother(() => postgres.server.url())
})

describe('in Redis', () => {
  onAnother(() => redis.url)
})
