// The programs in examples/, each started in a copy of its folder with `npm start`, as its reader does it.

import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, onTestFinished, test } from 'vitest'
import { type Program, usePrograms } from '../../support/processes/programs.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'
import { read } from '../../tidy/tree.js'

const root = fileURLToPath(new URL('../../..', import.meta.url))
const redis = useRedis()
const startProgram = usePrograms()

/** `npm start` in a folder that has the package. With an empty `redisUrl`, the example locks in a file. */
function makeProject(example: string, redisUrl: string): () => Program {
  const cwd = mkdtempSync(join(process.env.HALOCKSMITH_RUN_FOLDER ?? tmpdir(), 'example-'))
  onTestFinished(() => rmSync(cwd, { recursive: true }))
  cpSync(join(root, 'examples', example), cwd, { recursive: true, filter: (path) => !/node_modules|database\.json|\/locks$/.test(path) })
  mkdirSync(join(cwd, 'node_modules'))
  symlinkSync(root, join(cwd, 'node_modules/halocksmith'), 'junction')
  return () => startProgram('npm', ['start', '--silent'], { cwd, env: { REDIS_URL: redisUrl }, isGroup: true })
}

/** As Ctrl-C does it. */
async function interrupt(program: Program): Promise<void> {
  program.signal('SIGINT')
  expect((await program.exited).stderr).toBe('')
  await redis.expectOnlyTokens()
}

const linesUntil = (program: Program, text: string, count = 1): Promise<unknown> =>
  until(() => program.lines.filter((line) => line.includes(text)).length >= count, { what: `${count} × ${text}`, timeoutMs: 30_000 })

test('cron, without a server: of three instances one writes the report, and the others skip it', async () => {
  const program = makeProject('cron', '')()
  await linesUntil(program, 'writes the report')
  const writtenAtMs = performance.now()
  await linesUntil(program, 'writes the report', 2)
  // Three instances want to write it within a moment. It is written once in three seconds; what is printed may be late.
  expect(performance.now() - writtenAtMs).toBeGreaterThan(1_000)
  await linesUntil(program, 'skips it', 4)
  expect(new Set(program.lines.map((line) => line.split(':')[0]))).toEqual(new Set(['one', 'two', 'three']))
  program.signal('SIGINT')
  expect((await program.exited).stderr).toBe('')
})

test('migration: one instance migrates, then all servers start; a restart has nothing to do', async () => {
  const start = makeProject('migration', redis.url)
  const program = start()
  await linesUntil(program, 'listens at', 3)
  const [first] = (program.lines[0] as string).split(':')
  expect(program.lines.slice(0, 2)).toEqual([`${first}: create the table of users`, `${first}: add their addresses`])
  expect(program.lines.filter((line) => line.endsWith('nothing to migrate'))).toHaveLength(2)
  const addresses = program.lines.flatMap((line) => /http:.*/.exec(line) ?? [])
  for (const address of addresses) expect(await (await fetch(address)).text()).toBe('Hello.\n')
  await interrupt(program)

  const next = start()
  await linesUntil(next, 'listens at', 3)
  expect(next.lines.filter((line) => line.endsWith('nothing to migrate'))).toHaveLength(3)
  await interrupt(next)
})

test('leader: when the leader gets a SIGTERM, it stops, and the other one leads', async () => {
  const program = makeProject('leader', redis.url)()
  await linesUntil(program, 'stops')
  // Long before a lease would end.
  await until(() => program.lines.filter((line) => line.endsWith('leads')).length === 2, { what: 'the other one leads' })
  const [first, second] = program.lines.filter((line) => line.endsWith('leads')).map((line) => line.split(':')[0])
  expect(new Set([first, second])).toEqual(new Set(['one', 'two']))
  const handOff = program.lines.indexOf(`${first}: stops`)
  expect(program.lines.slice(0, handOff).every((line) => line.startsWith(`${first}: `))).toBe(true)
  await linesUntil(program, `${second}: works`)
  expect(program.lines.slice(handOff + 1).every((line) => line.startsWith(`${second}: `))).toBe(true)
  await interrupt(program)
})

const programs = readdirSync(join(root, 'examples')).filter((example) => existsSync(join(root, 'examples', example, 'package.json')))

test.each(programs)('%s installs this version of the package', (example) => {
  const [major] = JSON.parse(read('package.json')).version.split('.')
  expect(JSON.parse(read(`examples/${example}/package.json`)).dependencies.halocksmith).toBe(`^${major}.0.0`)
})
