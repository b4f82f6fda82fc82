import { spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { useCli } from '../../support/processes/cli.js'
import { useRedis } from '../../support/servers/redis.js'

/** What the callers of `halocksmith run` see when a signal has ended the command. */

const redis = useRedis()
const { start, call, shell } = useCli(redis)

describe('a command that ends with a core dump', () => {
  /** What bash says of a program that it has started, where dumps are switched on. */
  async function said(line: string): Promise<string> {
    const folder = mkdtempSync(join(tmpdir(), 'halocksmith-dumps-'))
    onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
    return (await shell(`cd '${folder}'; ulimit -c unlimited; ${line}; echo "code $?"`).ended).err
  }

  test.each([
    ['SEGV', 'Segmentation fault'],
    ['ABRT', 'Aborted'],
    ['QUIT', 'Quit'],
  ])('%s ends the call as well, without a dump of its own', async (signal, words) => {
    const crash = `sh -c 'kill -${signal} $$'`
    const err = await said(`halocksmith run x -- ${crash}; true`)
    expect(err).toContain(words)
    expect(err).not.toContain('dumped')
  })

  test('leaves its dump', async ({ skip }) => {
    const alone = await said(`sh -c 'kill -SEGV $$'; true`)
    const isFile = process.platform === 'linux' && !readFileSync('/proc/sys/kernel/core_pattern', 'latin1').startsWith('|')
    skip(!isFile || !alone.includes('dumped'), 'not applicable: this machine makes no files of core dumps')
    const { out } = await shell(
      `cd "$(mktemp -d)"; ulimit -c unlimited; halocksmith run x -- sh -c 'kill -SEGV $$'; ls | grep -c core; rm -r "$PWD"`,
    ).ended
    expect(out).toBe('1\n')
  })
})

describe('a real-time signal', () => {
  const rtmin = () => Number(spawnSync('bash', ['-c', 'kill -l RTMIN'], { encoding: 'utf8' }).stdout)

  test.each([0, 6])('ends it: the exit code is 128 and the number of the signal (RTMIN+%i)', async (more) => {
    if (process.platform !== 'linux') return
    const command = `sleep 3 >/dev/null & kill -${rtmin() + more} $$; sleep 1; echo never`
    expect(await call('run', 'x', '--', 'bash', '-c', command)).toMatchObject({ code: 128 + rtmin() + more, out: '' })
  })

  test('is a failure: the job counts as not done', async ({ skip }) => {
    skip(process.platform !== 'linux', 'not applicable: there are none')
    const once = (line: string) => call('run', '--once', '--keep', '1m', 'x', '--', 'bash', '-c', line)
    expect(await once(`kill -${rtmin()} $$; sleep 1`)).toMatchObject({ code: 128 + rtmin() })
    expect(await once('echo ran')).toMatchObject({ code: 0, out: 'ran\n' })
  })
})

test('with --lead, who was asked to end does not begin anew when the lock is lost meanwhile', async () => {
  const line = 'trap "echo caught" TERM; echo begins; while :; do sleep 0.1; done'
  const running = start(['run', '--lead', '--grace', '1s', 'x', '--', 'sh', '-c', line])
  await running.prints(/begins/)
  running.child.kill('SIGTERM')
  await running.prints(/caught/)
  await call('release', '--yes', 'x')
  const { signal, out } = await running.ended
  expect({ signal, begun: out.match(/begins/g)?.length }).toEqual({ signal: 'SIGTERM', begun: 1 })
  await redis.expectOnlyTokens()
})
