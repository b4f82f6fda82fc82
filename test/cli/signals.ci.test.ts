import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, describe, expect, test } from 'vitest'
import { processState } from '../../scripts/servers/processes.mjs'
import { Watchdog } from '../../src/cli/process/watchdog.js'
import { CLI_MAIN, type CliProcess, useCli } from '../support/processes/cli.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'

/** How a command is terminated, and that none of its processes is still running when the next holder may start. */

const redis = useRedis()
const { start, call, shell } = useCli(redis)

const waitForExit = (pid: number) =>
  until(() => processState(pid) === 'gone', { description: `process ${pid} has exited`, timeoutMs: 10_000 })

/** Returns whether a child process is sleeping, and the mask of its pending signals. */
function readStatus(pid: number): { isSleeping: boolean; pending: bigint } {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8')
  return { isSleeping: /^State:\s*S/m.test(status), pending: BigInt(`0x${/^ShdPnd:\s*(\w+)/m.exec(status)![1]}`) }
}

/** Sends a signal, and resolves once the process has handled it: the signal is no longer pending and the process sleeps again. */
async function sendAndWait(pid: number, signal: NodeJS.Signals): Promise<void> {
  process.kill(pid, signal)
  await until(() => readStatus(pid).pending === 0n, { description: `${signal} is delivered` })
  await until(() => readStatus(pid).isSleeping, { description: `${signal} is handled` })
}

const hasChildren = (pid: number) => readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8') !== ''

/** Prints its own pid and the pid of a child, then waits for the child. */
const FORKS = 'sleep 60 & echo "pids $$ $!"; wait; echo after'

async function readPids(call: { waitForOutput(pattern: RegExp): Promise<string> }): Promise<number[]> {
  return (await call.waitForOutput(/pids (\d+ \d+)/)).split(' ').map(Number)
}

describe('a signal', () => {
  test.each(['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGUSR2'] as const)(
    '%s is forwarded, and terminates the CLI as it terminates the command',
    async (signal) => {
      const running = start(['run', 'x', '--', 'sh', '-c', 'echo ready; exec sleep 30'])
      await running.waitForOutput(/ready/)
      running.child.kill(signal)
      expect(await running.exited).toMatchObject({ code: null, signal, err: '' })
      await redis.expectOnlyTokens()
    },
  )

  test('that the command handles leaves the exit code to the command', async () => {
    const running = start(['run', 'x', '--', 'sh', '-c', 'trap "echo bye; exit 4" TERM; echo ready; while :; do sleep 0.1; done'])
    await running.waitForOutput(/ready/)
    running.child.kill('SIGTERM')
    expect(await running.exited).toMatchObject({ code: 4, out: 'ready\nbye\n' })
  })

  test.skipIf(process.platform !== 'linux')('that arrives just after the command has exited does not change the exit code', async () => {
    const triggerFile = join(process.env.HALOCKSMITH_RUN_DIR!, `signal-${process.pid}`)
    const running = start([
      'run',
      'x',
      '--',
      'sh',
      '-c',
      'echo ready; until [ -e "$0" ]; do sleep 0.1; done; echo bye; exit 6',
      triggerFile,
    ])
    await running.waitForOutput(/ready/)
    // Pause the server so that the release takes a while.
    await redis.server.pause()
    try {
      writeFileSync(triggerFile, '')
      await running.waitForOutput(/bye/)
      // The CLI stops its signal probe processes once it has seen the command exit.
      await until(() => !hasChildren(running.pid), { description: 'the command has exited' })
      await sendAndWait(running.pid, 'SIGINT')
    } finally {
      redis.server.resume()
    }
    expect(await running.exited).toMatchObject({ code: 6, signal: null })
  })

  async function startHolderAndWaiter(): Promise<{ holder: CliProcess; waiting: CliProcess }> {
    const holder = start(['run', 'x', '--', 'sh', '-c', 'echo ready; exec sleep 30'])
    await holder.waitForOutput(/ready/)
    const waiting = start(['run', 'x', '--', 'echo', 'entered'])
    await until(async () => (await redis.keys('*:queue')).length === 1, { description: 'the second command is queued', timeoutMs: 10_000 })
    return { holder, waiting }
  }

  test.each(['SIGTERM', 'SIGQUIT'] as const)('%s terminates a waiting CLI, which leaves the queue', async (signal) => {
    const { waiting } = await startHolderAndWaiter()
    waiting.child.kill(signal)
    expect(await waiting.exited).toEqual({ code: null, signal, out: '', err: '' })
    expect(await redis.keys('*:queue')).toEqual([])
  })

  test('that is meant only for the command is ignored while the CLI waits', async () => {
    const { holder, waiting } = await startHolderAndWaiter()
    for (const signal of ['SIGUSR1', 'SIGUSR2', 'SIGALRM'] as const) waiting.child.kill(signal)
    holder.child.kill('SIGTERM')
    expect(await waiting.exited).toEqual({ code: 0, signal: null, out: 'entered\n', err: '' })
  })

  test.skipIf(process.platform !== 'linux')('terminates the CLI while the server hangs; a second signal does so immediately', async () => {
    const { waiting } = await startHolderAndWaiter()
    await redis.server.pause()
    try {
      await sendAndWait(waiting.pid, 'SIGINT')
      // Use a different signal, so that the exit status shows which of the two terminated the CLI.
      waiting.child.kill('SIGTERM')
      expect(await waiting.exited).toMatchObject({ signal: 'SIGTERM' })
    } finally {
      redis.server.resume()
    }
  })
})

describe('a child process orphaned when a signal kills the script', () => {
  let triggerFile: string
  beforeEach(({ task }) => (triggerFile = join(process.env.HALOCKSMITH_RUN_DIR!, `left-${process.pid}-${task.id}`)))
  /** Prints when it receives SIGTERM, and exits once the trigger file exists. */
  const program = () => `
    process.on('SIGTERM', () => console.log('caught'))
    setInterval(() => require('node:fs').existsSync('${triggerFile}') && process.exit(), 50)
    console.log('ready')`
  const script = ['sh', '-c', '"$0" -e "$1"; echo never', process.execPath]
  const isBusy = async () => (await call('run', '--no-wait', 'x', '--', 'true')).code === 1

  async function expectHeldUntilChildExits(running: CliProcess): Promise<void> {
    await running.waitForOutput(/caught/)
    expect(await isBusy()).toBe(true)
    writeFileSync(triggerFile, '')
    expect(await running.exited).toMatchObject({ signal: 'SIGTERM', out: 'ready\ncaught\n' })
    expect(await isBusy()).toBe(false)
  }

  test('receives the signal, and the lock is held until it exits', async () => {
    const running = start(['run', 'x', '--', ...script, program()])
    await running.waitForOutput(/ready/)
    running.child.kill('SIGTERM')
    await expectHeldUntilChildExits(running)
  })

  test('does not receive the signal twice when the whole group was signaled, as systemd does', async () => {
    const env = { PROGRAM: program() }
    const running = shell(
      `exec setsid '${process.execPath}' '${CLI_MAIN}' run x -- sh -c '"$0" -e "$PROGRAM"; echo never' '${process.execPath}'`,
      { env },
    )
    await running.waitForOutput(/ready/)
    process.kill(-running.pid, 'SIGTERM')
    await expectHeldUntilChildExits(running)
  })

  test('is reported if it is slow to exit, and receives further signals', async () => {
    const running = start(['run', 'x', '--', ...script, program()])
    await running.waitForOutput(/ready/)
    running.child.kill('SIGTERM')
    await running.waitForOutput(/SIGTERM terminated the command, but not its descendant process \d+\. Holding the lock until it exits/)
    running.child.kill('SIGHUP')
    expect(await running.exited).toMatchObject({ signal: 'SIGTERM', out: 'ready\ncaught\n' })
  })

  test.skipIf(process.platform !== 'linux')('keeps running without the lock if it ignores the signal, as with nohup', async () => {
    const running = start(['run', 'x', '--', 'sh', '-c', 'nohup sleep 60 >/dev/null 2>&1 & echo "left $!"; exec sleep 60'])
    const pid = Number(await running.waitForOutput(/left (\d+)/))
    // Until the exec, the process is a shell that does not ignore SIGHUP yet.
    await until(() => readFileSync(`/proc/${pid}/cmdline`, 'utf8').startsWith('sleep'), {
      description: 'nohup has started sleep',
      timeoutMs: 10_000,
    })
    running.child.kill('SIGHUP')
    expect(await running.exited).toMatchObject({ signal: 'SIGHUP', err: '' })
    expect(processState(pid)).toBe('running')
    process.kill(pid)
  })
})

describe('losing the lock', () => {
  test('terminates the command and all its descendants', async () => {
    const running = start(['run', 'x', '--', 'sh', '-c', FORKS])
    const pids = await readPids(running)
    expect(await call('release', '--yes', 'x')).toMatchObject({ code: 0, out: 'released x from 1 holder\n' })
    const { code, out, err } = await running.exited
    // No process is left when the CLI exits.
    expect(pids.map(processState)).toEqual(['gone', 'gone'])
    expect({ code, out }).toEqual({ code: 75, out: expect.not.stringContaining('after') })
    expect(err).toBe('halocksmith: terminating the command: Lock "x" was lost: the store no longer has it\n')
  })

  test('kills processes that ignore SIGTERM after the grace period', async () => {
    const running = start(['run', '--grace', '1s', 'x', '--', 'sh', '-c', `trap "" TERM; ${FORKS}`])
    const pids = await readPids(running)
    const startMs = performance.now()
    await call('release', '--yes', 'x')
    expect(await running.exited).toMatchObject({ code: 75 })
    expect(performance.now() - startMs).toBeGreaterThan(900)
    expect(pids.map(processState)).toEqual(['gone', 'gone'])
  })

  test.each([['--grace=30d'], ['--grace=365d', '--ttl=365d']])('honors a very long grace period: %s', async (...times) => {
    const running = start([
      'run',
      ...times,
      'x',
      '--',
      'sh',
      '-c',
      'trap "sleep 1; echo saved; exit" TERM; echo ready; while :; do sleep 0.1; done',
    ])
    await running.waitForOutput(/ready/)
    await call('release', '--yes', 'x')
    expect(await running.exited).toMatchObject({ code: 75, out: 'ready\nsaved\n' })
  })

  test('with --lead reacquires the lock and restarts the command', async () => {
    const line = '[ -e "$0" ] && next="exit 5" || next="exec sleep 30"; : > "$0"; echo "leads $HALOCKSMITH_TOKEN"; $next'
    const file = `${process.env.HALOCKSMITH_RUN_DIR}/lead-${process.pid}`
    const running = start(['run', '--lead', 'x', '--', 'sh', '-c', line, file])
    await running.waitForOutput(/leads/)
    await until(async () => (await call('release', '--yes', 'x')).out.startsWith('released'))
    const { code, out } = await running.exited
    const tokens = [...out.matchAll(/leads (\d+)/g)].map(([, token]) => Number(token))
    expect({ code, count: tokens.length }).toEqual({ code: 5, count: 2 })
    expect(tokens[1]).toBeGreaterThan(tokens[0]!)
  })
})

test('no process outlives the grace period after the CLI is killed', async () => {
  const running = start(['run', '--grace', '1s', 'x', '--', 'sh', '-c', `trap "" TERM; ${FORKS}`])
  const pids = await readPids(running)
  running.child.kill('SIGKILL')
  await Promise.all(pids.map(waitForExit))
})

test('the watchdog finds a command whose pid was never reported to it', async () => {
  const watchdog = new Watchdog(1_000)
  const command = spawn('sh', ['-c', FORKS], { env: { ...process.env, ...watchdog.env } })
  const [line] = await once(command.stdout, 'data')
  const pids = /pids (\d+) (\d+)/.exec(String(line))!.slice(1).map(Number)
  await watchdog.stop()
  expect(pids.map(processState)).toEqual(['gone', 'gone'])
})

test('a process that the command deliberately leaves in the background keeps running', async () => {
  const { out, code } = await call('run', 'x', '--', 'sh', '-c', 'sleep 60 >/dev/null 2>&1 & echo $!')
  expect(code).toBe(0)
  expect(processState(Number(out))).toBe('running')
  process.kill(Number(out))
})
