import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, describe, expect, test } from 'vitest'
import { processState } from '../../../scripts/processes.mjs'
import { Guardian } from '../../../src/cli/guardian.js'
import { type CliCall, MAIN, useCli } from '../../support/processes/cli.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'

/** What ends a command, and that no copy of it is left when another may begin. */

const redis = useRedis()
const { start, call, shell } = useCli(redis)

const gone = (pid: number) => until(() => processState(pid) === 'gone', { what: `process ${pid} has gone`, timeoutMs: 10_000 })

/** Of a process of ours: how it is, and which signals it was sent and has not taken yet. */
function statusOf(pid: number): { isWaiting: boolean; pending: bigint } {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8')
  return { isWaiting: /^State:\s*S/m.test(status), pending: BigInt(`0x${/^ShdPnd:\s*(\w+)/m.exec(status)![1]}`) }
}

/** Sends a signal, and resolves when the process has dealt with it: it has taken it, and waits again. */
async function sendAndSee(pid: number, signal: NodeJS.Signals): Promise<void> {
  process.kill(pid, signal)
  await until(() => statusOf(pid).pending === 0n, { what: `${signal} has arrived` })
  await until(() => statusOf(pid).isWaiting, { what: `${signal} was dealt with` })
}

const hasChildren = (pid: number) => readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8') !== ''

/** Prints its number and that of a process that it has started, and waits for that one. */
const FORKS = 'sleep 60 & echo "pids $$ $!"; wait; echo after'

async function pidsOf(call: { prints(pattern: RegExp): Promise<string> }): Promise<number[]> {
  return (await call.prints(/pids (\d+ \d+)/)).split(' ').map(Number)
}

describe('a signal', () => {
  test.each(['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGUSR2'] as const)(
    '%s is passed on, and ends the call as it ends the command',
    async (signal) => {
      const running = start(['run', 'x', '--', 'sh', '-c', 'echo ready; exec sleep 30'])
      await running.prints(/ready/)
      running.child.kill(signal)
      expect(await running.ended).toMatchObject({ code: null, signal, err: '' })
      await redis.expectOnlyTokens()
    },
  )

  test('that the command handles is its own business', async () => {
    const running = start(['run', 'x', '--', 'sh', '-c', 'trap "echo bye; exit 4" TERM; echo ready; while :; do sleep 0.1; done'])
    await running.prints(/ready/)
    running.child.kill('SIGTERM')
    expect(await running.ended).toMatchObject({ code: 4, out: 'ready\nbye\n' })
  })

  test.skipIf(process.platform !== 'linux')('that comes when the command has just ended does not change the exit code', async () => {
    const end = join(process.env.HALOCKSMITH_RUN_FOLDER!, `signal-${process.pid}`)
    const running = start(['run', 'x', '--', 'sh', '-c', 'echo ready; until [ -e "$0" ]; do sleep 0.1; done; echo bye; exit 6', end])
    await running.prints(/ready/)
    // It takes a while to give the lock back.
    await redis.server.pause()
    try {
      writeFileSync(end, '')
      await running.prints(/bye/)
      // It ends those that listen for signals when it has seen the command end.
      await until(() => !hasChildren(running.pid), { what: 'the command has ended' })
      await sendAndSee(running.pid, 'SIGINT')
    } finally {
      redis.server.resume()
    }
    expect(await running.ended).toMatchObject({ code: 6, signal: null })
  })

  async function waits(): Promise<{ holder: CliCall; waiting: CliCall }> {
    const holder = start(['run', 'x', '--', 'sh', '-c', 'echo ready; exec sleep 30'])
    await holder.prints(/ready/)
    const waiting = start(['run', 'x', '--', 'echo', 'entered'])
    await until(async () => (await redis.keys('*:queue')).length === 1, { what: 'it waits', timeoutMs: 10_000 })
    return { holder, waiting }
  }

  test.each(['SIGTERM', 'SIGQUIT'] as const)('%s ends a call that waits, which leaves the queue', async (signal) => {
    const { waiting } = await waits()
    waiting.child.kill(signal)
    expect(await waiting.ended).toEqual({ code: null, signal, out: '', err: '' })
    expect(await redis.keys('*:queue')).toEqual([])
  })

  test('that only a command understands means nothing to a call that waits', async () => {
    const { holder, waiting } = await waits()
    for (const signal of ['SIGUSR1', 'SIGUSR2', 'SIGALRM'] as const) waiting.child.kill(signal)
    holder.child.kill('SIGTERM')
    expect(await waiting.ended).toEqual({ code: 0, signal: null, out: 'entered\n', err: '' })
  })

  test.skipIf(process.platform !== 'linux')('ends a call whose server hangs; a second one does it at once', async () => {
    const { waiting } = await waits()
    await redis.server.pause()
    try {
      await sendAndSee(waiting.pid, 'SIGINT')
      // Another signal, because how the call ends then shows which of the two has ended it.
      waiting.child.kill('SIGTERM')
      expect(await waiting.ended).toMatchObject({ signal: 'SIGTERM' })
    } finally {
      redis.server.resume()
    }
  })
})

describe('a script that a signal ends leaves the program that it was waiting for', () => {
  let end: string
  beforeEach(({ task }) => (end = join(process.env.HALOCKSMITH_RUN_FOLDER!, `left-${process.pid}-${task.id}`)))
  /** Says what it gets, and ends when the file is there. */
  const program = () => `
    process.on('SIGTERM', () => console.log('caught'))
    setInterval(() => require('node:fs').existsSync('${end}') && process.exit(), 50)
    console.log('ready')`
  const script = ['sh', '-c', '"$0" -e "$1"; echo never', process.execPath]
  const isBusy = async () => (await call('run', '--no-wait', 'x', '--', 'true')).code === 1

  async function endsWithProgram(running: CliCall): Promise<void> {
    await running.prints(/caught/)
    expect(await isBusy()).toBe(true)
    writeFileSync(end, '')
    expect(await running.ended).toMatchObject({ signal: 'SIGTERM', out: 'ready\ncaught\n' })
    expect(await isBusy()).toBe(false)
  }

  test('it gets the signal, and the lock is kept until it has ended', async () => {
    const running = start(['run', 'x', '--', ...script, program()])
    await running.prints(/ready/)
    running.child.kill('SIGTERM')
    await endsWithProgram(running)
  })

  test('it gets no second one when all were sent it, as by systemd', async () => {
    const env = { PROGRAM: program() }
    const running = shell(
      `exec setsid '${process.execPath}' '${MAIN}' run x -- sh -c '"$0" -e "$PROGRAM"; echo never' '${process.execPath}'`,
      { env },
    )
    await running.prints(/ready/)
    process.kill(-running.pid, 'SIGTERM')
    await endsWithProgram(running)
  })

  test('whatever takes long to end is told of; a further signal is for it', async () => {
    const running = start(['run', 'x', '--', ...script, program()])
    await running.prints(/ready/)
    running.child.kill('SIGTERM')
    await running.prints(/SIGTERM has ended the command, but not process \d+, which it had started: the lock is kept until it has ended/)
    running.child.kill('SIGHUP')
    expect(await running.ended).toMatchObject({ signal: 'SIGTERM', out: 'ready\ncaught\n' })
  })

  test.skipIf(process.platform !== 'linux')('what ignores it was left on purpose, and goes on without the lock', async () => {
    const running = start(['run', 'x', '--', 'sh', '-c', 'nohup sleep 60 >/dev/null 2>&1 & echo "left $!"; exec sleep 60'])
    const pid = Number(await running.prints(/left (\d+)/))
    // Before that, it is a shell that ignores nothing yet.
    await until(() => readFileSync(`/proc/${pid}/cmdline`, 'utf8').startsWith('sleep'), { what: 'nohup has begun', timeoutMs: 10_000 })
    running.child.kill('SIGHUP')
    expect(await running.ended).toMatchObject({ signal: 'SIGHUP', err: '' })
    expect(processState(pid)).toBe('running')
    process.kill(pid)
  })
})

describe('a lock that is lost', () => {
  test('ends the command and all that it has started', async () => {
    const running = start(['run', 'x', '--', 'sh', '-c', FORKS])
    const pids = await pidsOf(running)
    expect(await call('release', '--yes', 'x')).toMatchObject({ code: 0, out: 'released x: its holder was told\n' })
    const { code, out, err } = await running.ended
    // No process is left when the call ends.
    expect(pids.map(processState)).toEqual(['gone', 'gone'])
    expect({ code, out }).toEqual({ code: 75, out: expect.not.stringContaining('after') })
    expect(err).toBe('halocksmith: ending the command: the lock "x" was lost: the server no longer has it\n')
  })

  test('kills after the grace what ignores SIGTERM', async () => {
    const running = start(['run', '--grace', '1s', 'x', '--', 'sh', '-c', `trap "" TERM; ${FORKS}`])
    const pids = await pidsOf(running)
    const beforeMs = performance.now()
    await call('release', '--yes', 'x')
    expect(await running.ended).toMatchObject({ code: 75 })
    expect(performance.now() - beforeMs).toBeGreaterThan(900)
    expect(pids.map(processState)).toEqual(['gone', 'gone'])
  })

  test.each([['--grace=30d'], ['--grace=365d', '--ttl=365d']])('gives it all the time there is: %s', async (...times) => {
    const running = start([
      'run',
      ...times,
      'x',
      '--',
      'sh',
      '-c',
      'trap "sleep 1; echo saved; exit" TERM; echo ready; while :; do sleep 0.1; done',
    ])
    await running.prints(/ready/)
    await call('release', '--yes', 'x')
    expect(await running.ended).toMatchObject({ code: 75, out: 'ready\nsaved\n' })
  })

  test('with --lead is taken again, and the command starts anew', async () => {
    const line = '[ -e "$0" ] && next="exit 5" || next="exec sleep 30"; : > "$0"; echo "leads $HALOCKSMITH_TOKEN"; $next'
    const file = `${process.env.HALOCKSMITH_RUN_FOLDER}/lead-${process.pid}`
    const running = start(['run', '--lead', 'x', '--', 'sh', '-c', line, file])
    await running.prints(/leads/)
    await until(async () => (await call('release', '--yes', 'x')).out.startsWith('released'))
    const { code, out } = await running.ended
    const tokens = [...out.matchAll(/leads (\d+)/g)].map(([, token]) => Number(token))
    expect({ code, count: tokens.length }).toEqual({ code: 5, count: 2 })
    expect(tokens[1]).toBeGreaterThan(tokens[0]!)
  })
})

test('a call that is killed leaves nothing running for longer than the grace', async () => {
  const running = start(['run', '--grace', '1s', 'x', '--', 'sh', '-c', `trap "" TERM; ${FORKS}`])
  const pids = await pidsOf(running)
  running.child.kill('SIGKILL')
  await Promise.all(pids.map(gone))
})

test('a command whose process id nobody could tell any more is found', async () => {
  const guardian = new Guardian(1_000)
  const command = spawn('sh', ['-c', FORKS], { env: { ...process.env, ...guardian.env } })
  const [line] = await once(command.stdout, 'data')
  const pids = /pids (\d+) (\d+)/.exec(String(line))!.slice(1).map(Number)
  await guardian.stop()
  expect(pids.map(processState)).toEqual(['gone', 'gone'])
})

test('what the command leaves behind on purpose goes on', async () => {
  const { out, code } = await call('run', 'x', '--', 'sh', '-c', 'sleep 60 >/dev/null 2>&1 & echo $!')
  expect(code).toBe(0)
  expect(processState(Number(out))).toBe('running')
  process.kill(Number(out))
})
