import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { expect, onTestFinished, test } from 'vitest'
import { useLocksmiths, waitForWaiters } from '../support/locksmiths.js'
import { PATIENT_REPLIES, useCli } from '../support/processes/cli.js'
import { useRedis } from '../support/servers/redis.js'
import { PATIENT_COMPLETION } from './patient-completion.js'

/** What the commands say about a lock with an owner, which outlives the process that acquired it. */

const redis = useRedis({ args: ['--appendonly', 'yes', '--appendfsync', 'always'] })
const { call, start } = useCli(redis)
const makeLocksmith = useLocksmiths(redis)
const ttlMs = 3_600_000

/** Runs a step in its own process, with the variable `locksmith`. */
function startStep(code: string) {
  const script = `const locksmith = require('halocksmith').createLocksmith({ url: '${redis.url}', name: 'api' }); ${code}`
  const child = spawn(process.execPath, ['-e', script], { stdio: 'ignore' })
  onTestFinished(() => void child.kill('SIGKILL'))
  return { child, exited: once(child, 'exit') }
}

test('ls, show and run name the owner first', async () => {
  const locksmith = makeLocksmith({ name: 'api' })
  await locksmith.acquire('cart:7', { owner: 'run-42', ttlMs })
  locksmith.acquire('cart:7', { owner: 'run-43', ttlMs, waitMs: ttlMs }).catch(() => {})
  await waitForWaiters(locksmith, 'cart:7')
  const [ls, show, run] = await Promise.all([
    call('ls'),
    call('show', 'cart:7'),
    start(['run', '--no-wait', 'cart:7', '--', 'true'], PATIENT_REPLIES).exited,
  ])
  expect(ls.out).toMatch(/^cart:7 +owner run-42 +\d/m)
  expect(show.out).toMatch(
    /^cart:7: held by owner run-42\nSTATE +OWNER OR PROCESS.*\nholds +owner run-42, acquired by api \(\S+\) .*\nwaits 1 +owner run-43, requested by api \(\S+\) /,
  )
  expect(run.err).toMatch(/^halocksmith: the lock "cart:7" is busy: owner run-42 has held it for .*\. Its lease expires in (59m|1h)/)
})

test('show needs no permission to scan', async () => {
  const locksmith = makeLocksmith()
  await locksmith.acquire('cart:7')
  locksmith.acquire('cart:7', { owner: 'run-43', ttlMs, waitMs: ttlMs }).catch(() => {})
  await waitForWaiters(locksmith, 'cart:7')
  await redis.command('ACL', 'SETUSER', 'operator', 'on', '>secret', '~*', '&*', '+@all', '-scan')
  const shown = await start(['show', 'cart:7'], { env: { HALOCKSMITH_URL: `redis://operator:secret@127.0.0.1:${redis.port}` } }).exited
  expect(shown).toMatchObject({ code: 0, out: expect.stringContaining('owner run-43'), err: '' })
})

test('release selects an owner with --holder, and names it', async () => {
  const seats = makeLocksmith().semaphore('seats', 3)
  for (const owner of ['run-1', 'run-2', 'run-3']) await seats.acquire({ owner, ttlMs })
  expect(await call('release', '--yes', '--owner', 'run-2', 'seats')).toMatchObject({
    code: 64,
    err: 'halocksmith: unknown option --owner. Did you mean --holder?\n',
  })
  expect((await call('release', '--yes', '--holder', 'run-2', 'seats')).out).toBe('released seats from owner run-2\n')
  expect((await call('release', '--yes', 'seats')).out).toBe('released seats from 2 holders\n')
})

test('release --holder frees one name of an idempotent request, whose names share a token', async () => {
  const locksmith = makeLocksmith()
  await locksmith.acquire(['cart', 'stock'], { owner: 'run-42', ttlMs, idempotent: true })
  expect((await call('release', '--yes', '--holder', 'run-42', 'cart')).out).toBe('released cart from owner run-42\n')
  expect((await locksmith.query()).held).toMatchObject([{ name: 'stock' }])
})

test('doctor reports the ordinary lock of a process that has exited, but not its lock with an owner', async () => {
  const requests = `[locksmith.acquire('cart:7', { owner: 'run-42', ttlMs: ${ttlMs} }), locksmith.acquire('import', { ttlMs: ${ttlMs} })]`
  await startStep(`Promise.all(${requests}).then(() => process.kill(process.pid, 'SIGKILL'))`).exited
  expect((await makeLocksmith().query()).held).toHaveLength(2)
  const { out } = await call('doctor')
  expect(out).toContain('lock "import" is held by process')
  expect(out).not.toContain('cart:7')
})

test('ls and show explain the turn of an idempotent request, and nothing advises an action', async () => {
  const locksmith = makeLocksmith()
  const blocker = await locksmith.acquire('cart:7')
  const step = startStep(`locksmith.acquire('cart:7', { owner: 'run-42', ttlMs: ${ttlMs}, waitMs: ${ttlMs}, idempotent: true })`)
  await waitForWaiters(locksmith, 'cart:7')
  const [{ name } = { name: '' }] = (await locksmith.query({ prefix: 'idempotent:' })).held
  const [ls, show] = await Promise.all([call('ls', 'idempotent:'), call('show', name)])
  expect(ls.out).toMatch(/^idempotent:\S+ +attempt of owner run-42 to acquire cart:7 /m)
  expect(show.out).toContain('Attempts of owner run-42 to acquire cart:7 take turns under this lock.')
  expect((await start(['__names', 'zsh'], { env: PATIENT_COMPLETION, input: 'halocksmith\0show\0\0' }).exited).out).toBe('cart:7\0')

  step.child.kill('SIGKILL')
  await step.exited
  expect(await call('doctor')).toMatchObject({ code: 0, out: expect.not.stringContaining(name) })

  // An attempt that resolves leaves a cached result on its turn.
  await Promise.all([locksmith.forceRelease(name), blocker.release()])
  await locksmith.forceRelease('cart:7')
  await locksmith.acquire('cart:7', { owner: 'run-42', ttlMs, waitMs: ttlMs, idempotent: true })
  expect((await call('show', name)).out).toBe(
    `${name} has no holders or waiters in Redis 127.0.0.1:${redis.port}, prefix "__halocksmith:"\n`,
  )
})
