import { spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { useCli } from '../support/processes/cli.js'
import { useRedis } from '../support/servers/redis.js'

/** What the caller of `halocksmith run` observes when a signal kills the command. */

const redis = useRedis()
const { start, call, shell } = useCli(redis)

describe('a command that dumps core', () => {
  /** Runs a command line in bash with core dumps enabled, and returns bash's stderr. */
  async function getStderr(line: string): Promise<string> {
    const dir = mkdtempSync(join(tmpdir(), 'halocksmith-dumps-'))
    onTestFinished(() => rmSync(dir, { recursive: true, force: true }))
    return (await shell(`cd '${dir}'; ulimit -c unlimited; ${line}; echo "code $?"`).exited).err
  }

  test.each([
    ['SEGV', 'Segmentation fault'],
    ['ABRT', 'Aborted'],
    ['QUIT', 'Quit'],
  ])('%s terminates the invocation too, without a second core dump', async (signal, description) => {
    const crash = `sh -c 'kill -${signal} $$'`
    const err = await getStderr(`halocksmith run x -- ${crash}; true`)
    expect(err).toContain(description)
    expect(err).not.toContain('dumped')
  })

  test('keeps its core file', async ({ skip }) => {
    const baseline = await getStderr(`sh -c 'kill -SEGV $$'; true`)
    const isFile = process.platform === 'linux' && !readFileSync('/proc/sys/kernel/core_pattern', 'latin1').startsWith('|')
    skip(!isFile || !baseline.includes('dumped'), 'not applicable: this machine does not write core files')
    const { out } = await shell(
      `cd "$(mktemp -d)"; ulimit -c unlimited; halocksmith run x -- sh -c 'kill -SEGV $$'; ls | grep -c core; rm -r "$PWD"`,
    ).exited
    expect(out).toBe('1\n')
  })
})

describe('a real-time signal', () => {
  const rtmin = () => Number(spawnSync('bash', ['-c', 'kill -l RTMIN'], { encoding: 'utf8' }).stdout)

  test.each([0, 6])('results in exit code 128 plus the signal number (RTMIN+%i)', async (offset) => {
    if (process.platform !== 'linux') return
    const command = `sleep 3 >/dev/null & kill -${rtmin() + offset} $$; sleep 1; echo never`
    expect(await call('run', 'x', '--', 'bash', '-c', command)).toMatchObject({ code: 128 + rtmin() + offset, out: '' })
  })

  test('counts as a failure, so --once runs the job again', async ({ skip }) => {
    skip(process.platform !== 'linux', 'not applicable: needs real-time signals')
    const once = (line: string) => call('run', '--once', '--keep', '1m', 'x', '--', 'bash', '-c', line)
    expect(await once(`kill -${rtmin()} $$; sleep 1`)).toMatchObject({ code: 128 + rtmin() })
    expect(await once('echo ran')).toMatchObject({ code: 0, out: 'ran\n' })
  })
})

test('with --lead, does not restart the command if the lock is lost after SIGTERM', async () => {
  const line = 'trap "echo caught" TERM; echo begins; while :; do sleep 0.1; done'
  const running = start(['run', '--lead', '--grace', '1s', 'x', '--', 'sh', '-c', line])
  await running.waitForOutput(/begins/)
  running.child.kill('SIGTERM')
  await running.waitForOutput(/caught/)
  await call('release', '--yes', 'x')
  const { signal, out } = await running.exited
  expect({ signal, starts: out.match(/begins/g)?.length }).toEqual({ signal: 'SIGTERM', starts: 1 })
  await redis.expectOnlyTokens()
})
