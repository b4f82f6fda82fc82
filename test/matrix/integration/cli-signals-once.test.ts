import { execFileSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { describe, expect, test } from 'vitest'
import { type CliCall, MAIN, useCli } from '../../support/processes/cli.js'
import { useRedis } from '../../support/servers/redis.js'

/** The command of `halocksmith run` gets each signal once, whoever else was sent it. */

const redis = useRedis()
const { start, shell } = useCli(redis)

/** Says which signals it gets. SIGUSR2 comes last, and ends it: whatever was sent before has come by then. */
const SERVICE = `
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGALRM', 'SIGWINCH']) process.on(signal, () => console.log('got', signal))
  process.on('SIGUSR2', () => setImmediate(() => process.exit()))
  setInterval(() => {}, 1_000)
  console.log('ready', process.pid)`
const NODE = `'${process.execPath}'`
const RUN = `${NODE} '${MAIN}' run x --`

/** A service in a process group of its own, as supervisors start one. */
async function serve(line: string): Promise<CliCall> {
  const running = shell(`exec setsid ${line.replaceAll('SERVICE', `${NODE} -e "$SERVICE"`)}`, { env: { SERVICE } })
  await running.prints(/ready/)
  return running
}

/** What the service got, once all has come that was sent. */
async function gotBy(running: CliCall, halocksmith = running.pid): Promise<string[]> {
  await running.prints(/got/)
  process.kill(halocksmith, 'SIGUSR2')
  const { out, err } = await running.ended
  expect(err).toBe('')
  return [...out.matchAll(/got (\w+)/g)].map(([, signal]) => signal as string)
}

/** A process and all that it has started, the first one first. */
function treeOf(pid: number): number[] {
  const lines = execFileSync('ps', ['-eo', 'pid=,ppid='], { encoding: 'utf8' }).trim().split('\n')
  const all = lines.map((line) => line.trim().split(/\s+/).map(Number) as [number, number])
  const below = (parent: number): number[] => [parent, ...all.filter(([, of]) => of === parent).flatMap(([one]) => below(one))]
  return below(pid)
}
const sendEach = (pids: readonly number[], signal: NodeJS.Signals) => {
  for (const pid of pids) process.kill(pid, signal)
}

describe('a signal reaches the command once that was sent', () => {
  test.each(['SIGTERM', 'SIGINT', 'SIGQUIT', 'SIGHUP', 'SIGUSR1', 'SIGALRM', 'SIGWINCH'] as const)(
    'to halocksmith alone: %s',
    async (signal) => {
      const running = await serve(`${RUN} SERVICE`)
      process.kill(running.pid, signal)
      expect(await gotBy(running)).toEqual([signal])
    },
  )

  test.each(['SIGTERM', 'SIGINT', 'SIGHUP'] as const)('to the process group: %s', async (signal) => {
    const running = await serve(`${RUN} SERVICE`)
    process.kill(-running.pid, signal)
    expect(await gotBy(running)).toEqual([signal])
  })

  test('to the group, which a command with a session of its own has left', async () => {
    const running = await serve(`${RUN} setsid SERVICE`)
    process.kill(-running.pid, 'SIGTERM')
    expect(await gotBy(running)).toEqual(['SIGTERM'])
  })

  test.each([
    ['from the first on, as by systemd', '', false],
    ['from the last on, as by pm2', '', true],
    ['where the command has a session of its own', 'setsid', false],
  ])('to one process after the other, %s', async (_, session, isReversed) => {
    const running = await serve(`${RUN} ${session} SERVICE`)
    const tree = treeOf(running.pid)
    sendEach(isReversed ? tree.reverse() : tree, 'SIGTERM')
    expect(await gotBy(running)).toEqual(['SIGTERM'])
  })

  test.each(['', 'setsid'])('by `timeout`, to halocksmith and again to the group: %s', async (session) => {
    const running = await serve(`timeout 1m ${RUN} ${session} SERVICE`)
    const [, halocksmith] = treeOf(running.pid)
    process.kill(running.pid, 'SIGTERM')
    expect(await gotBy(running, halocksmith)).toEqual(['SIGTERM'])
  })

  test('to all whose command line has its name, as by `pkill -f`', async () => {
    const name = randomUUID()
    const running = await serve(`${RUN} SERVICE ${name}`)
    const found = execFileSync('pgrep', ['-f', name], { encoding: 'utf8' }).trim().split('\n').map(Number)
    sendEach(found, 'SIGTERM')
    expect(await gotBy(running)).toEqual(['SIGTERM'])
  })

  test('by another halocksmith around it', async () => {
    const running = await serve(`${RUN} ${RUN.replace(' x ', ' y ')} SERVICE`)
    process.kill(running.pid, 'SIGTERM')
    expect(await gotBy(running)).toEqual(['SIGTERM'])
  })
})

test('signals in a row come once each', async () => {
  const running = await serve(`${RUN} SERVICE`)
  sendEach([running.pid], 'SIGHUP')
  sendEach([running.pid], 'SIGTERM')
  sendEach([-running.pid], 'SIGINT')
  await running.prints(/SIGTERM/)
  const got = await gotBy(running)
  // Of several that a process has not taken yet, no order is kept.
  expect(got.sort()).toEqual(['SIGHUP', 'SIGINT', 'SIGTERM'])
})

test('a signal that comes at any moment of the start ends the call, and its command', async () => {
  const calls = Array.from({ length: 12 }, (_, i) => {
    const running = start(['run', '--shared', 'x', '--', 'sh', '-c', 'exec sleep 60'])
    return new Promise<CliCall>((resolve) => setTimeout(() => resolve(running), 400 + 150 * i)).then((one) => {
      one.child.kill('SIGTERM')
      return one.ended
    })
  })
  for (const ended of await Promise.all(calls)) expect(ended).toMatchObject({ signal: 'SIGTERM', err: '' })
  await redis.expectOnlyTokens()
})
