import { describe, expect, test } from 'vitest'
import { useCli } from '../../support/processes/cli.js'
import { startProxy } from '../../support/servers/proxy.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'

/** `halocksmith run` while its server is away, or it is killed itself: the command has ended before another one begins. */

const redis = useRedis()
const { start, call } = useCli(redis)

const NOW = 'date +%s%N'
/** Says when it has ended; it needs a while for that. */
const SLOW_TO_END = ['sh', '-c', `trap "sleep 1; ${NOW}; exit" TERM; echo ready; while :; do sleep 0.1; done`]
/** Does not end by itself. Whoever looks at it sees its process id. */
const STUBBORN = ['sh', '-c', 'trap "" TERM; echo "ready $$"; while :; do sleep 0.1; done']

const lastLine = (out: string): bigint => BigInt(out.trim().split('\n').pop()!)

describe('the network is cut: the command has ended before the next one begins', () => {
  test.each([
    ['one at a time', [], []],
    ['with --shared', ['--shared'], []],
    ['with --once', ['--once'], ['--once', '--wait', '1m']],
    ['with --lead', ['--lead'], ['--lead']],
  ])('%s', async (_, mode, modeOfNext) => {
    const proxy = await startProxy(redis.server)
    const first = start(['run', ...mode, '--ttl', '2s', '--grace', '3s', 'x', '--', ...SLOW_TO_END], {
      env: { HALOCKSMITH_URL: proxy.url },
    })
    await first.prints(/ready/)
    const next = start(['run', ...modeOfNext, 'x', '--', 'sh', '-c', NOW])
    await until(async () => (await redis.keys('*:queue')).length === 1, { what: 'it waits', timeoutMs: 20_000 })
    proxy.blackHole()
    const { code, out } = await next.ended
    expect(code).toBe(0)
    await first.prints(/\d{16}/)
    expect(lastLine(first.out)).toBeLessThan(lastLine(out))
    expect(first.err).toContain(`ending the command: the lock "x" can't be renewed`)
    // It waits for the server, to lead again.
    if (mode[0] !== '--lead') expect(await first.ended).toMatchObject({ code: 75 })
  })

  test('also one that ignores SIGTERM', async () => {
    const proxy = await startProxy(redis.server)
    const first = start(['run', '--ttl', '2s', '--grace', '1s', 'x', '--', ...STUBBORN], { env: { HALOCKSMITH_URL: proxy.url } })
    const pid = await first.prints(/ready (\d+)/)
    const next = start(['run', 'x', '--', 'sh', '-c', 'kill -0 "$0" || echo gone', pid])
    await until(async () => (await redis.keys('*:queue')).length === 1, { what: 'it waits', timeoutMs: 20_000 })
    proxy.blackHole()
    expect(await next.ended).toMatchObject({ code: 0, out: 'gone\n' })
  })
})

test('a call that is killed: its command has ended before the next one begins', async () => {
  const first = start(['run', '--ttl', '1s', '--grace', '4s', 'x', '--', ...STUBBORN])
  const pid = await first.prints(/ready (\d+)/)
  const next = start(['run', 'x', '--', 'sh', '-c', 'kill -0 "$0" || echo gone', pid])
  await until(async () => (await redis.keys('*:queue')).length === 1, { what: 'it waits', timeoutMs: 20_000 })
  first.child.kill('SIGKILL')
  expect(await next.ended).toMatchObject({ code: 0, out: 'gone\n' })
})

test('a leader whose command was ended in time leads again when the server is back', async () => {
  const proxy = await startProxy(redis.server)
  const env = { HALOCKSMITH_URL: proxy.url }
  const leader = start(['run', '--lead', '--ttl', '1s', '--grace', '1m', 'x', '--', 'sh', '-c', 'echo "leads $$"; exec sleep 60'], { env })
  await leader.prints(/leads/)
  proxy.refuse()
  proxy.cut()
  await leader.prints(/ending the command/)
  await proxy.pass()
  await until(() => leader.out.match(/leads/g)?.length === 2, { what: 'it leads again', timeoutMs: 90_000 })
})

test('a command that has waited for its lock begins with a whole lease', async () => {
  const first = start(['run', 'x', '--', 'sh', '-c', 'echo ready; sleep 1'])
  await first.prints(/ready/)
  const next = start(['run', 'x', '--', 'sh', '-c', 'echo begun; exec sleep 60'])
  await next.prints(/begun/)
  const [held] = (JSON.parse((await call('show', '--json', 'x')).out) as { held: { expiresInMs: number }[] }).held
  expect(held!.expiresInMs).toBeGreaterThan(35_000)
})

test('times up to a year are accepted', async () => {
  expect(await call('run', '--ttl', '365d', '--grace', '365d', 'x', '--', 'echo', 'done')).toMatchObject({
    code: 0,
    out: 'done\n',
    err: '',
  })
})
