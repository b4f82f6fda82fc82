import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { processState } from '../../../../scripts/servers/processes.mjs'
import { hasTerminal, Terminal } from '../../../../scripts/terminal.mjs'
import { createTempDir } from '../../../support/file/temp-dir.js'
import { CLI_MAIN, type CliProcess, useCli } from '../../../support/processes/cli.js'
import { until } from '../../../support/util/until.js'

/** Killing `halocksmith run` on the SQLite store: the lock is held until the command has exited, and no longer. */

const store = { url: '' }
beforeEach(() => {
  store.url = `file:${join(createTempDir(), 'locks')}`
})
const { start, call, shell } = useCli(store)

/** Ignores SIGTERM and runs until it is killed. */
const IGNORES_SIGTERM = ['sh', '-c', 'trap "" TERM; echo "works $$"; while :; do sleep 0.1; done']
const GRACE_MS = 2_000
/** Longer than the test timeout, so the next invocation cannot have waited for the lease to expire. */
const LONG_TTL = '--ttl=10m'

async function readPid(running: CliProcess): Promise<number> {
  return Number(await running.waitForOutput(/works (\d+)/))
}

/** Kills the invocation, and expects the next one to acquire the lock only after the command has exited. */
async function expectOrder(commandPid: number, kill: () => void): Promise<void> {
  const next = start(['run', 'x', '--', 'sh', '-c', 'echo enters; sleep 1'])
  await until(async () => JSON.parse((await call('ls', '--json')).out).pending.length === 1, {
    description: 'the next invocation is waiting',
    timeoutMs: 20_000,
  })
  kill()
  await next.waitForOutput(/enters/)
  expect(processState(commandPid)).toBe('gone')
  expect(await next.exited).toMatchObject({ code: 0, err: '' })
  expect((await call('ls')).out).toMatch(/^no locks in SQLite .*\n$/)
}

test('a command suspended by Ctrl-Z for longer than its lease keeps the lock, and resumes', async ({ skip }) => {
  skip(!hasTerminal(), 'tmux is not installed')
  const screen = new Terminal({ HALOCKSMITH_URL: store.url })
  onTestFinished(() => screen.close())
  screen.type(`halocksmith run --ttl 1s --grace 0 x -- sh -c 'echo ready; read -r word; echo "read $word"'`, 'Enter')
  await screen.shows(/^ready/m)
  screen.type('C-z')
  await screen.shows(/Stopped/)
  expect(await call('run', '--wait', '5s', 'x', '--', 'true')).toMatchObject({ code: 1 })
  expect(JSON.parse((await call('ls', '--json')).out).held[0].expiresInMs / 3_600_000).toBeCloseTo(24, 1)
  screen.type('fg', 'Enter', 'something', 'Enter')
  await screen.shows(/^read something/m)
  screen.type('echo "code $?"', 'Enter')
  await screen.shows(/^code 0/m)
})

test('a waiting invocation acquires the lock immediately when the holder is killed', async () => {
  const hold = `require('halocksmith').createLocksmith({ url: process.argv[1] }).acquire('x').then(() => console.log('held'))`
  const holder = spawn(process.execPath, ['-e', `${hold}; setInterval(() => {}, 1_000)`, store.url], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  onTestFinished(() => void holder.kill('SIGKILL'))
  await once(holder.stdout, 'data')
  const next = start(['run', 'x', '--', ...IGNORES_SIGTERM])
  await until(async () => JSON.parse((await call('ls', '--json')).out).pending.length === 1, {
    description: 'the next invocation is waiting',
    timeoutMs: 20_000,
  })
  holder.kill('SIGKILL')
  await readPid(next)
  // From now on the lock depends on a lease.
  expect(JSON.parse((await call('ls', '--json')).out).held).toEqual([expect.objectContaining({ expiresInMs: expect.any(Number) })])
})

describe('SIGKILL', () => {
  test.each(['--wait=1m', '--once', '--lead'])('with %s', async (mode) => {
    const running = start(['run', mode, LONG_TTL, '--grace', `${GRACE_MS}ms`, 'x', '--', ...IGNORES_SIGTERM])
    const commandPid = await readPid(running)
    await expectOrder(commandPid, () => running.child.kill('SIGKILL'))
  })

  test('to the whole process group, when the command is in another group', async () => {
    const command = `setsid sh -c '${IGNORES_SIGTERM[2]}'`
    const running = shell(`exec setsid '${process.execPath}' '${CLI_MAIN}' run ${LONG_TTL} --grace ${GRACE_MS}ms x -- ${command}`)
    const commandPid = await readPid(running)
    await expectOrder(commandPid, () => void process.kill(-running.pid, 'SIGKILL'))
  })

  test('when the command belongs to another user and cannot be killed', async ({ skip }) => {
    skip(process.getuid?.() !== 0, 'not applicable: needs root')
    const withoutKill = 'setpriv --bounding-set=-kill --inh-caps=-kill'
    const asOtherUser = 'setpriv --reuid=65534 --regid=65534 --clear-groups'
    const running = shell(
      `exec ${withoutKill} '${process.execPath}' '${CLI_MAIN}' run --ttl 1s --grace 0 x -- ${asOtherUser} sh -c 'echo works $$; exec sleep 60'`,
    )
    const commandPid = await readPid(running)
    running.child.kill('SIGKILL')
    // Longer than the lease.
    expect(await call('run', '--wait', '5s', 'x', '--', 'true')).toMatchObject({ code: 1 })
    await expectOrder(commandPid, () => void process.kill(commandPid, 'SIGKILL'))
  })
})
