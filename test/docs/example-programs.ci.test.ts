// Runs each program in examples/ with `npm start` in a copy of its directory, as a user would.

import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, onTestFinished, test } from 'vitest'
import { type Program, usePrograms } from '../support/processes/programs.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'
import { read } from '../tidy/project-files.js'

const root = fileURLToPath(new URL('../..', import.meta.url))
const redis = useRedis()
const startProgram = usePrograms()

/**
 * Copies an example, links the package, and returns a function that runs `npm start`. With an empty `url`, the example uses SQLite.
 * Both variables get the same URL, because an example reads at most one of them.
 */
function createProject(example: string, url: string): () => Program {
  const cwd = mkdtempSync(join(process.env.HALOCKSMITH_RUN_DIR ?? tmpdir(), 'example-'))
  onTestFinished(() => rmSync(cwd, { recursive: true }))
  cpSync(join(root, 'examples', example), cwd, { recursive: true, filter: (path) => !/node_modules|database\.json|\/\.locks$/.test(path) })
  mkdirSync(join(cwd, 'node_modules'))
  symlinkSync(root, join(cwd, 'node_modules/halocksmith'), 'junction')
  return () => startProgram('npm', ['start', '--silent'], { cwd, env: { REDIS_URL: url, DATABASE_URL: url }, isGroup: true })
}

/** Sends a signal to all processes, as Ctrl-C and systemd do. */
async function interrupt(program: Program, signal: NodeJS.Signals = 'SIGINT'): Promise<void> {
  program.signal(signal)
  expect((await program.exited).stderr).toBe('')
  await redis.expectOnlyTokens()
}

const waitForLines = (program: Program, text: string, count = 1): Promise<unknown> =>
  until(() => program.lines.filter((line) => line.includes(text)).length >= count, { description: `${count} × ${text}`, timeoutMs: 30_000 })

test('cron, without a server: one of three instances writes the report, and the others skip it', async () => {
  const program = createProject('cron', '')()
  await waitForLines(program, 'writing the report')
  const writtenAtMs = performance.now()
  await waitForLines(program, 'writing the report', 2)
  // All three instances try at almost the same time. The report is written once every three seconds, but the output may be delayed.
  expect(performance.now() - writtenAtMs).toBeGreaterThan(1_000)
  await waitForLines(program, 'skipped', 4)
  expect(new Set(program.lines.map((line) => line.split(':')[0]))).toEqual(new Set(['one', 'two', 'three']))
  program.signal('SIGINT')
  expect((await program.exited).stderr).toBe('')
})

test('migration: one instance migrates, then all servers start; a restart has nothing to do', async () => {
  const start = createProject('migration', redis.url)
  const program = start()
  await waitForLines(program, 'listening at', 3)
  const [first] = (program.lines[0] as string).split(':')
  expect(program.lines.slice(0, 2)).toEqual([`${first}: applying create-users-table`, `${first}: applying add-address-column`])
  expect(program.lines.filter((line) => line.endsWith('nothing to migrate'))).toHaveLength(2)
  const addresses = program.lines.flatMap((line) => /http:.*/.exec(line) ?? [])
  for (const address of addresses) expect(await (await fetch(address)).text()).toBe('Hello.\n')
  await interrupt(program)

  const next = start()
  await waitForLines(next, 'listening at', 3)
  expect(next.lines.filter((line) => line.endsWith('nothing to migrate'))).toHaveLength(3)
  await interrupt(next, 'SIGTERM')
})

test('leader: on SIGTERM the leader stops, and the other instance takes over', async () => {
  const program = createProject('leader', redis.url)()
  await waitForLines(program, 'stepping down')
  // The timeout is much shorter than a lease.
  await until(() => program.lines.filter((line) => line.endsWith('elected leader')).length === 2, {
    description: 'the other instance leads',
  })
  const [first, second] = program.lines.filter((line) => line.endsWith('elected leader')).map((line) => line.split(':')[0])
  expect(new Set([first, second])).toEqual(new Set(['one', 'two']))
  const handoffIndex = program.lines.indexOf(`${first}: stepping down`)
  expect(program.lines.slice(0, handoffIndex).every((line) => line.startsWith(`${first}: `))).toBe(true)
  await waitForLines(program, `${second}: working`)
  expect(program.lines.slice(handoffIndex + 1).every((line) => line.startsWith(`${second}: `))).toBe(true)
  await interrupt(program)
})

const programs = readdirSync(join(root, 'examples')).filter((example) => existsSync(join(root, 'examples', example, 'package.json')))

test.each(programs)('%s installs this version of the package', (example) => {
  const [major] = JSON.parse(read('package.json')).version.split('.')
  expect(JSON.parse(read(`examples/${example}/package.json`)).dependencies.halocksmith).toBe(`^${major}.0.0`)
})
