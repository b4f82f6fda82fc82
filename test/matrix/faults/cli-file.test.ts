import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { processState } from '../../../scripts/processes.mjs'
import { hasTerminal, Terminal } from '../../../scripts/terminal.mjs'
import { tempFolder } from '../../support/file/sqlite.js'
import { type CliCall, MAIN, useCli } from '../../support/processes/cli.js'
import { until } from '../../support/util/until.js'

/** A `halocksmith run` on a folder that is killed: its lock is kept until the command has ended, and not for longer. */

const place = { url: '' }
beforeEach(() => {
  place.url = `file:${join(tempFolder(), 'locks')}`
})
const { start, call, shell } = useCli(place)

/** Works until it is killed. */
const STUBBORN = ['sh', '-c', 'trap "" TERM; echo "works $$"; while :; do sleep 0.1; done']
const GRACE_MS = 2_000
/** Longer than a test may take, so the next call can't have waited for the lease to expire. */
const LONG_TTL = '--ttl=10m'

async function pidOf(running: CliCall): Promise<number> {
  return Number(await running.prints(/works (\d+)/))
}

/** Kills the call, and sees to it that the next one enters behind its command. */
async function expectOrder(worker: number, kill: () => void): Promise<void> {
  const next = start(['run', 'x', '--', 'sh', '-c', 'echo enters; sleep 1'])
  await until(async () => JSON.parse((await call('ls', '--json')).out).pending.length === 1, { what: 'it waits', timeoutMs: 20_000 })
  kill()
  await next.prints(/enters/)
  expect(processState(worker)).toBe('gone')
  expect(await next.ended).toMatchObject({ code: 0, err: '' })
  expect((await call('ls')).out).toBe('no locks\n')
}

test('a command that Ctrl-Z has stopped for longer than its lease keeps the lock, and goes on', async ({ skip }) => {
  skip(!hasTerminal(), 'there is no tmux')
  const screen = new Terminal({ HALOCKSMITH_URL: place.url })
  onTestFinished(() => screen.close())
  screen.type(`halocksmith run --ttl 1s --grace 0 x -- sh -c 'echo ready; read -r word; echo "read $word"'`, 'Enter')
  await screen.shows(/^ready/m)
  screen.type('C-z')
  await screen.shows(/Stopped/)
  expect(await call('run', '--wait', '5s', 'x', '--', 'true')).toMatchObject({ code: 1 })
  screen.type('fg', 'Enter', 'something', 'Enter')
  await screen.shows(/^read something/m)
  screen.type('echo "code $?"', 'Enter')
  await screen.shows(/^code 0/m)
})

test('a call that waited for a program that was killed has its lock at once', async () => {
  const hold = `require('halocksmith').createLocksmith({ url: process.argv[1] }).acquire('x').then(() => console.log('held'))`
  const holder = spawn(process.execPath, ['-e', `${hold}; setInterval(() => {}, 1_000)`, place.url], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  onTestFinished(() => void holder.kill('SIGKILL'))
  await once(holder.stdout, 'data')
  const next = start(['run', 'x', '--', ...STUBBORN])
  await until(async () => JSON.parse((await call('ls', '--json')).out).pending.length === 1, { what: 'it waits', timeoutMs: 20_000 })
  holder.kill('SIGKILL')
  await pidOf(next)
  // It has a lease, on which the lock depends from now on.
  expect(JSON.parse((await call('ls', '--json')).out).held).toEqual([expect.objectContaining({ expiresInMs: expect.any(Number) })])
})

describe('SIGKILL', () => {
  test.each(['--wait=1m', '--once', '--lead'])('with %s', async (mode) => {
    const running = start(['run', mode, LONG_TTL, '--grace', `${GRACE_MS}ms`, 'x', '--', ...STUBBORN])
    const worker = await pidOf(running)
    await expectOrder(worker, () => running.child.kill('SIGKILL'))
  })

  test('of all its process group, when the command has another', async () => {
    const command = `setsid sh -c '${STUBBORN[2]}'`
    const running = shell(`exec setsid '${process.execPath}' '${MAIN}' run ${LONG_TTL} --grace ${GRACE_MS}ms x -- ${command}`)
    const worker = await pidOf(running)
    await expectOrder(worker, () => void process.kill(-running.pid, 'SIGKILL'))
  })

  test('of a call whose command belongs to another user, which nobody can end', async ({ skip }) => {
    skip(process.getuid?.() !== 0, 'not applicable: needs root')
    const alone = 'setpriv --bounding-set=-kill --inh-caps=-kill'
    const other = 'setpriv --reuid=65534 --regid=65534 --clear-groups'
    const running = shell(
      `exec ${alone} '${process.execPath}' '${MAIN}' run --ttl 1s --grace 0 x -- ${other} sh -c 'echo works $$; exec sleep 60'`,
    )
    const worker = await pidOf(running)
    running.child.kill('SIGKILL')
    // Longer than the lease.
    expect(await call('run', '--wait', '5s', 'x', '--', 'true')).toMatchObject({ code: 1 })
    await expectOrder(worker, () => void process.kill(worker, 'SIGKILL'))
  })
})
