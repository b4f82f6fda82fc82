// What docs/recipes.md promises, shown with the programs that stand there: several processes at once, and a real server.

import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { describe, expect, onTestFinished, test } from 'vitest'
import { useLocksmiths } from '../../support/locksmiths.js'
import { type Program, usePrograms } from '../../support/processes/programs.js'
import { programOf } from '../../support/recipes.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { addressOfRole } from '../../support/servers/postgres-role.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'

const root = fileURLToPath(new URL('../../..', import.meta.url))
const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
const startProgram = usePrograms()

/** Puts the time before each line that a program prints: pipes of several processes are in no order. */
const STAMPS = `data:text/javascript,const log = console.log; console.log = (...words) => log(Number(process.hrtime.bigint() / 1000n), ...words)`

/** Both addresses are the same: each program reads one of them. */
function start(code: string, url = redis.url): Program {
  const args = ['--import', STAMPS, '--input-type=module', '-e', code]
  return startProgram(process.execPath, args, { cwd: root, env: { REDIS_URL: url, DATABASE_URL: url } })
}

/** What programs have printed, in the order in which they did. */
function textOf(...programs: Program[]): string[] {
  const lines = programs.flatMap(({ lines }) => lines.map((line) => [Number(line.split(' ', 1)), line.replace(/^\d+ /, '')] as const))
  return lines.sort(([a], [b]) => a - b).map(([, text]) => text)
}

/** What some processes of one program printed, in the order in which they did. All must succeed. */
async function outputOf(code: string, processes: number, url?: string): Promise<string[]> {
  const programs = Array.from({ length: processes }, () => start(code, url))
  for (const { exited } of programs) expect(await exited).toEqual({ code: 0, stderr: '' })
  return textOf(...programs)
}

test('Cron job: it runs once on three instances, and not on one that is late', async () => {
  const code = programOf('Cron job')
  expect(await outputOf(code, 3)).toEqual(['the nightly job'])
  expect(await outputOf(code, 1)).toEqual([])
})

test('Long computation: it comes to its end', async () => {
  expect(await outputOf(programOf('Long computation'), 1)).toEqual(['5000000050000000'])
})

test('Cron job: it runs again when the time of the last run is over', async () => {
  const code = programOf('Cron job', { '86_400_000': '100' })
  expect(await outputOf(code, 1)).toEqual(['the nightly job'])
  expect(await outputOf(code, 1)).toEqual(['the nightly job'])
})

test('Cron job: an instance that is late runs it again after a failure', async () => {
  const failing = programOf('Cron job', { "console.log('the nightly job')": "throw new Error('not now')" })
  expect(await start(failing).exited).toMatchObject({ code: 1, stderr: expect.stringContaining('not now') })
  expect(await outputOf(programOf('Cron job'), 1)).toEqual(['the nightly job'])
})

const MIGRATING = "console.log('applying what is missing') // your migration tool, which skips what was applied before"

test('Migration: one instance after the other', async () => {
  const slow = "console.log('begin'); await new Promise((resolve) => setTimeout(resolve, 100)); console.log('end')"
  const output = await outputOf(programOf('Migration', { [MIGRATING]: slow }), 3)
  expect(output).toEqual(['begin', 'end', 'begin', 'end', 'begin', 'end'])
})

test('Migration: a failure ends the program with an error, and frees the lock', async () => {
  const { code, stderr } = await start(programOf('Migration', { [MIGRATING]: "throw new Error('no such column')" })).exited
  expect([code, stderr]).toEqual([1, expect.stringContaining('no such column')])
  expect(await makeLocksmith().tryAcquire('migration')).not.toBeNull()
})

describe('in PostgreSQL', () => {
  const postgres = usePostgres()

  test('Cron job: it runs once on three instances, and not on one that is late', async () => {
    const url = await addressOfRole(postgres)
    expect(await outputOf(programOf('Cron job'), 3, url)).toHaveLength(1)
    expect(await outputOf(programOf('Cron job'), 1, url)).toEqual([])
  })

  test('Migration: one instance after the other', async () => {
    const slow = "console.log('begin'); await new Promise((resolve) => setTimeout(resolve, 100)); console.log('end')"
    const output = await outputOf(programOf('Migration', { [MIGRATING]: slow }), 3, await addressOfRole(postgres))
    expect(output).toEqual(['begin', 'end', 'begin', 'end', 'begin', 'end'])
  })
})

test.each(['SIGTERM', 'SIGINT'] as const)('Clean stop: %s lets the job under way finish, and begins no other', async (signal) => {
  // Long enough for the signal to come before it ends.
  const program = start(programOf('Clean stop', { '500': '2_000' }))
  await until(() => program.lines.length > 0, { what: 'the first job begins', timeoutMs: 30_000 })
  program.signal(signal)
  // A program that npm has started gets Ctrl-C from the terminal, and then from npm.
  await setTimeout(100)
  program.signal(signal)
  expect(await program.exited).toEqual({ code: 0, stderr: '' })
  expect(textOf(program)).toEqual(['first begins', 'first ends'])
  expect(await makeLocksmith().tryAcquire('jobs')).not.toBeNull()
})

test('Leader: one leads, and another takes over when it is stopped', async () => {
  const programs = Array.from({ length: 3 }, () => start(programOf('Leader')))
  const leading = () => programs.filter(({ lines }) => lines.length > 0)
  const [first] = await until(() => leading().length > 0 && leading(), { what: 'one leads', timeoutMs: 30_000 })
  const locksmith = makeLocksmith()
  await until(async () => (await locksmith.query({ name: 'leader' })).pending.length === 2, { what: 'two wait', timeoutMs: 30_000 })
  expect(leading()).toEqual([first])
  first?.signal('SIGTERM')
  expect(await first?.exited).toEqual({ code: 0, stderr: '' })
  await until(() => leading().length === 2, { what: 'another leads' })
  for (const program of programs) program.signal('SIGTERM')
  for (const { exited } of programs) expect(await exited).toEqual({ code: 0, stderr: '' })
})

test('Leader: one that hangs when it is stopped leads no more, and another takes over', async () => {
  const hanging = programOf('Leader', {
    "console.log('leading')": "console.log('leading'); setInterval(() => {}, 1_000); await new Promise(() => {})",
  })
  const first = start(hanging)
  await until(() => first.lines.length > 0, { what: 'it leads', timeoutMs: 30_000 })
  const second = start(programOf('Leader'))
  await until(async () => (await makeLocksmith().query({ name: 'leader' })).pending.length === 1, { what: 'one waits', timeoutMs: 30_000 })
  first.signal('SIGTERM')
  // Long before a lease would end.
  await until(() => second.lines.length > 0, { what: 'the other one leads', timeoutMs: 10_000 })
  second.signal('SIGTERM')
  expect(await second.exited).toEqual({ code: 0, stderr: '' })
})

test('Leader: a deploy stops all of them at once, and none of them fails', async () => {
  const programs = Array.from({ length: 3 }, () => start(programOf('Leader')))
  await until(async () => (await makeLocksmith().query({ name: 'leader' })).pending.length === 2, { what: 'two wait', timeoutMs: 30_000 })
  for (const program of programs) program.signal('SIGTERM')
  for (const { exited } of programs) expect(await exited).toEqual({ code: 0, stderr: '' })
})

test('Token refresh: one requests the token, and all have it', async () => {
  const output = await outputOf(programOf('Token refresh'), 3)
  expect(output.filter((text) => text === 'requesting a token')).toHaveLength(1)
  const tokens = output.filter((text) => text.startsWith('token '))
  expect([tokens.length, new Set(tokens).size]).toEqual([3, 1])
})

test('Webhook: an event is handled once, however often it comes', async () => {
  expect(await outputOf(programOf('Webhook'), 3)).toEqual(['handling evt_1'])
})

test('Webhook: after a failure it is handled again', async () => {
  const failing = programOf('Webhook', {
    "console.log('handling', event.id)": "console.log('handling', event.id); throw new Error('not now')",
    'await Promise.all(': 'for (const { reason } of await Promise.allSettled(',
    "'evt_1' })])": "'evt_1' })])) console.log(reason.code ?? reason.message)",
  })
  expect(await outputOf(failing, 1)).toEqual(['handling evt_1', 'not now', 'LOCK_ONCE_FAILED'])
  expect(await outputOf(programOf('Webhook'), 1)).toEqual(['handling evt_1'])
})

test('Parallel jobs: no more at a time than the limit, in all processes together', async () => {
  const output = await outputOf(programOf('Parallel jobs'), 3)
  let atWork = 0
  const counts = output.map((text) => (atWork += text.startsWith('begin') ? 1 : -1))
  expect([output.length, Math.max(...counts), atWork]).toEqual([18, 2, 0])
})

test('Hot reload: the module that is loaded again has the same locksmith', async () => {
  const folder = mkdtempSync(join(process.env.HALOCKSMITH_RUN_FOLDER ?? tmpdir(), 'recipes-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  mkdirSync(join(folder, 'node_modules'))
  symlinkSync(root, join(folder, 'node_modules/halocksmith'), 'junction')
  writeFileSync(join(folder, 'locksmith.mjs'), programOf('Hot reload'))
  const module = JSON.stringify(new URL(`file://${folder}/locksmith.mjs`))
  const output = await outputOf(
    `const [first, second] = [await import(${module}), await import(${module} + '?again')]
     console.log(first !== second, first.locksmith === second.locksmith, await first.locksmith.using('k', () => 'works'))
     await first.locksmith.close()`,
    1,
  )
  expect(output).toEqual(['true true works'])
})

test('Redis is down: the work is done without the lock', async () => {
  const away = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1')
  onTestFinished(() => void away.close())
  await once(away, 'listening')
  const program = start(programOf('Redis is down'), `redis://127.0.0.1:${(away.address() as AddressInfo).port}`)
  expect(await program.exited).toMatchObject({ code: 0, stderr: expect.stringContaining('going on without a lock') })
  expect(textOf(program)).toEqual(['making thumbnails'])
})

test('Redis is down: a busy lock stays an error', async () => {
  await makeLocksmith().acquire('thumbnails')
  const program = start(programOf('Redis is down', { '3_000': '1_000' }))
  expect(await program.exited).toMatchObject({ code: 1, stderr: expect.stringContaining('LOCK_TIMEOUT') })
  expect(program.lines).toEqual([])
})
