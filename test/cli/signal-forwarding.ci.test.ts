import { execFileSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { describe, expect, test } from 'vitest'
import { CLI_MAIN, type CliProcess, useCli } from '../support/processes/cli.js'
import { useRedis } from '../support/servers/redis.js'

/** The command of `halocksmith run` receives each signal exactly once, regardless of which other processes receive it. */

const redis = useRedis()
const { start, shell } = useCli(redis)

/** Prints each signal that it receives. SIGUSR2 is sent last and makes it exit; all earlier signals have arrived by then. */
const SERVICE = `
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGALRM', 'SIGWINCH']) process.on(signal, () => console.log('got', signal))
  process.on('SIGUSR2', () => setImmediate(() => process.exit()))
  setInterval(() => {}, 1_000)
  console.log('ready', process.pid)`
const NODE = `'${process.execPath}'`
const RUN = `${NODE} '${CLI_MAIN}' run x --`

/** Starts the service in its own process group, as supervisors do. */
async function startService(line: string): Promise<CliProcess> {
  const running = shell(`exec setsid ${line.replaceAll('SERVICE', `${NODE} -e "$SERVICE"`)}`, { env: { SERVICE } })
  await running.waitForOutput(/ready/)
  return running
}

/** Stops the service, and returns the signals that it received. */
async function getReceivedSignals(running: CliProcess, halocksmith = running.pid): Promise<string[]> {
  await running.waitForOutput(/got/)
  process.kill(halocksmith, 'SIGUSR2')
  const { out, err } = await running.exited
  expect(err).toBe('')
  return [...out.matchAll(/got (\w+)/g)].map(([, signal]) => signal as string)
}

/** Returns a process and all its descendants, parents first. */
function getProcessTree(pid: number): number[] {
  const lines = execFileSync('ps', ['-eo', 'pid=,ppid='], { encoding: 'utf8' }).trim().split('\n')
  const processes = lines.map((line) => line.trim().split(/\s+/).map(Number) as [number, number])
  const withDescendants = (parent: number): number[] => [
    parent,
    ...processes.filter(([, ppid]) => ppid === parent).flatMap(([child]) => withDescendants(child)),
  ]
  return withDescendants(pid)
}
const sendEach = (pids: readonly number[], signal: NodeJS.Signals) => {
  for (const pid of pids) process.kill(pid, signal)
}

describe('the command receives a signal once when it is sent', () => {
  test.each(['SIGTERM', 'SIGINT', 'SIGQUIT', 'SIGHUP', 'SIGUSR1', 'SIGALRM', 'SIGWINCH'] as const)(
    'to halocksmith only: %s',
    async (signal) => {
      const running = await startService(`${RUN} SERVICE`)
      process.kill(running.pid, signal)
      expect(await getReceivedSignals(running)).toEqual([signal])
    },
  )

  test.each(['SIGTERM', 'SIGINT', 'SIGHUP'] as const)('to the process group: %s', async (signal) => {
    const running = await startService(`${RUN} SERVICE`)
    process.kill(-running.pid, signal)
    expect(await getReceivedSignals(running)).toEqual([signal])
  })

  test('to the process group, which the command has left for its own session', async () => {
    const running = await startService(`${RUN} setsid SERVICE`)
    process.kill(-running.pid, 'SIGTERM')
    expect(await getReceivedSignals(running)).toEqual(['SIGTERM'])
  })

  test.each([
    ['parents first, as systemd does', '', false],
    ['children first, as pm2 does', '', true],
    ['with the command in its own session', 'setsid', false],
  ])('to each process in turn, %s', async (_, session, isReversed) => {
    const running = await startService(`${RUN} ${session} SERVICE`)
    const tree = getProcessTree(running.pid)
    sendEach(isReversed ? tree.reverse() : tree, 'SIGTERM')
    expect(await getReceivedSignals(running)).toEqual(['SIGTERM'])
  })

  test.each(['', 'setsid'])('by `timeout`, to halocksmith and again to the group: %s', async (session) => {
    const running = await startService(`timeout 1m ${RUN} ${session} SERVICE`)
    const [, halocksmith] = getProcessTree(running.pid)
    process.kill(running.pid, 'SIGTERM')
    expect(await getReceivedSignals(running, halocksmith)).toEqual(['SIGTERM'])
  })

  test('to every process with a matching command line, as `pkill -f` does', async () => {
    const name = randomUUID()
    const running = await startService(`${RUN} SERVICE ${name}`)
    const pids = execFileSync('pgrep', ['-f', name], { encoding: 'utf8' }).trim().split('\n').map(Number)
    sendEach(pids, 'SIGTERM')
    expect(await getReceivedSignals(running)).toEqual(['SIGTERM'])
  })

  test('by an enclosing halocksmith run', async () => {
    const running = await startService(`${RUN} ${RUN.replace(' x ', ' y ')} SERVICE`)
    process.kill(running.pid, 'SIGTERM')
    expect(await getReceivedSignals(running)).toEqual(['SIGTERM'])
  })
})

test('the command receives each of several consecutive signals once', async () => {
  const running = await startService(`${RUN} SERVICE`)
  sendEach([running.pid], 'SIGHUP')
  sendEach([running.pid], 'SIGTERM')
  sendEach([-running.pid], 'SIGINT')
  await running.waitForOutput(/SIGTERM/)
  const received = await getReceivedSignals(running)
  // Pending signals are not delivered in order.
  expect(received.sort()).toEqual(['SIGHUP', 'SIGINT', 'SIGTERM'])
})

test('a signal at any point during startup terminates the invocation and its command', async () => {
  const calls = Array.from({ length: 12 }, (_, i) => {
    const running = start(['run', '--shared', 'x', '--', 'sh', '-c', 'exec sleep 60'])
    return new Promise<CliProcess>((resolve) => setTimeout(() => resolve(running), 400 + 150 * i)).then((invocation) => {
      invocation.child.kill('SIGTERM')
      return invocation.exited
    })
  })
  for (const result of await Promise.all(calls)) expect(result).toMatchObject({ signal: 'SIGTERM', err: '' })
  await redis.expectOnlyTokens()
})
