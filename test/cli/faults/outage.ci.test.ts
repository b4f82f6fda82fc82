import { describe, expect, test } from 'vitest'
import { useCli } from '../../support/processes/cli.js'
import { startProxy } from '../../support/servers/proxy.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'

/** When `halocksmith run` loses its server or is killed, its command exits before the next one starts. */

const redis = useRedis()
const { start, call } = useCli(redis)

const NOW = 'date +%s%N'
/** Takes a second to exit after SIGTERM, and prints the time of its exit. */
const SLOW_TO_EXIT = ['sh', '-c', `trap "sleep 1; ${NOW}; exit" TERM; echo ready; while :; do sleep 0.1; done`]
/** Ignores SIGTERM and never exits on its own. Prints its process id. */
const IGNORES_SIGTERM = ['sh', '-c', 'trap "" TERM; echo "ready $$"; while :; do sleep 0.1; done']
/** Takes a process id. A zombie has exited too, although `kill -0` finds it until process 1 reaps it, which can take seconds. */
const PRINT_IF_GONE = ['sh', '-c', 'if grep -qs ") Z " /proc/"$0"/stat || ! kill -0 "$0"; then echo gone; fi']

const lastLine = (out: string): bigint => BigInt(out.trim().split('\n').pop()!)

describe('during a network partition, the command exits before the next one starts', () => {
  test.each([
    ['with an exclusive lock', [], []],
    ['with --shared', ['--shared'], []],
    ['with --once', ['--once'], ['--once', '--wait', '1m']],
    ['with --lead', ['--lead'], ['--lead']],
  ])('%s', async (_, mode, nextMode) => {
    const proxy = await startProxy(redis.server)
    const first = start(['run', ...mode, '--ttl', '2s', '--grace', '3s', 'x', '--', ...SLOW_TO_EXIT], {
      env: { HALOCKSMITH_URL: proxy.url },
    })
    await first.waitForOutput(/ready/)
    const next = start(['run', ...nextMode, 'x', '--', 'sh', '-c', NOW])
    await until(async () => (await redis.keys('*:queue')).length === 1, {
      description: 'the next invocation is waiting',
      timeoutMs: 20_000,
    })
    proxy.blackHole()
    const { code, out } = await next.exited
    expect(code).toBe(0)
    await first.waitForOutput(/\d{16}/)
    expect(lastLine(first.out)).toBeLessThan(lastLine(out))
    expect(first.err).toContain(`terminating the command: lock "x" could not be renewed`)
    // With --lead, the invocation keeps waiting for the server in order to lead again.
    if (mode[0] !== '--lead') expect(await first.exited).toMatchObject({ code: 75 })
  })

  test('with a command that ignores SIGTERM', async () => {
    const proxy = await startProxy(redis.server)
    const first = start(['run', '--ttl', '2s', '--grace', '1s', 'x', '--', ...IGNORES_SIGTERM], { env: { HALOCKSMITH_URL: proxy.url } })
    const pid = await first.waitForOutput(/ready (\d+)/)
    const next = start(['run', 'x', '--', ...PRINT_IF_GONE, pid])
    await until(async () => (await redis.keys('*:queue')).length === 1, {
      description: 'the next invocation is waiting',
      timeoutMs: 20_000,
    })
    proxy.blackHole()
    expect(await next.exited).toMatchObject({ code: 0, out: 'gone\n' })
  })
})

test('when the invocation is killed, its command exits before the next one starts', async () => {
  const first = start(['run', '--ttl', '1s', '--grace', '4s', 'x', '--', ...IGNORES_SIGTERM])
  const pid = await first.waitForOutput(/ready (\d+)/)
  const next = start(['run', 'x', '--', ...PRINT_IF_GONE, pid])
  await until(async () => (await redis.keys('*:queue')).length === 1, { description: 'the next invocation is waiting', timeoutMs: 20_000 })
  first.child.kill('SIGKILL')
  expect(await next.exited).toMatchObject({ code: 0, out: 'gone\n' })
})

test('a leader whose command was terminated in time leads again when the server is reachable', async () => {
  const proxy = await startProxy(redis.server)
  const env = { HALOCKSMITH_URL: proxy.url }
  const leader = start(['run', '--lead', '--ttl', '1s', '--grace', '1m', 'x', '--', 'sh', '-c', 'echo "leads $$"; exec sleep 60'], { env })
  await leader.waitForOutput(/leads/)
  proxy.refuse()
  proxy.resetConnections()
  await leader.waitForOutput(/terminating the command/)
  await proxy.clearFaults()
  await until(() => leader.out.match(/leads/g)?.length === 2, { description: 'the leader leads again', timeoutMs: 90_000 })
})

test('a command that waited for its lock starts with a full lease', async () => {
  const first = start(['run', 'x', '--', 'sh', '-c', 'echo ready; sleep 1'])
  await first.waitForOutput(/ready/)
  const next = start(['run', 'x', '--', 'sh', '-c', 'echo begun; exec sleep 60'])
  await next.waitForOutput(/begun/)
  const [held] = (JSON.parse((await call('show', '--json', 'x')).out) as { held: { expiresInMs: number }[] }).held
  expect(held!.expiresInMs).toBeGreaterThan(35_000)
})

test('accepts durations of up to a year', async () => {
  expect(await call('run', '--ttl', '365d', '--grace', '365d', 'x', '--', 'echo', 'done')).toMatchObject({
    code: 0,
    out: 'done\n',
    err: '',
  })
})
