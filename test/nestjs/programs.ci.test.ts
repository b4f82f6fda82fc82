import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cp, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { runNode } from '../package/run.js'
import { compile, linkPackages, NEST_DECORATORS } from '../support/nestjs/project.js'
import { useRedis } from '../support/servers/redis.js'
import { read } from '../tidy/project-files.js'

// TypeScript programs, compiled and run as users would.

const redis = useRedis()
const dirs: string[] = []

async function createProject(): Promise<string> {
  const project = await mkdtemp(join(tmpdir(), 'halocksmith-nestjs-'))
  dirs.push(project)
  await linkPackages(project)
  return project
}
afterAll(() => Promise.all(dirs.map((dir) => rm(dir, { recursive: true, force: true }))))

beforeEach(() => {
  process.env.REDIS_URL = redis.url
})

test.each([
  ["Nest's decorators, CommonJS", 'commonjs', NEST_DECORATORS],
  ["Nest's decorators, ES modules", 'module', NEST_DECORATORS],
  ['standard decorators', 'commonjs', {}],
])('%s', async (_, type, options) => {
  const project = await createProject()
  await writeFile(join(project, 'package.json'), JSON.stringify({ type }))
  const program = await compile(project, 'test/support/nestjs/decorators.ts', { ...options, skipLibCheck: true })
  expect(await runNode(project, program)).toBe('done\n')
})

test.each([
  ['unnamed modules have separate locksmiths', 'features'],
  ['a deploy answers all requests, and finishes running methods before the database closes', 'deploy'],
])('%s', async (_, name) => {
  const project = await createProject()
  await writeFile(join(project, 'package.json'), '{}')
  const program = await compile(project, `test/support/nestjs/${name}.ts`, { ...NEST_DECORATORS, skipLibCheck: true })
  expect(await runNode(project, program)).toBe('done\n')
})

describe('examples/nestjs', () => {
  const source = 'examples/nestjs/main.ts'
  let program = ''
  beforeAll(async () => {
    const project = await createProject()
    await cp(fileURLToPath(new URL('../../examples/nestjs', import.meta.url)), project, { recursive: true })
    program = await compile(project, source)
  })

  /** Runs the example until it exits. Returns its output without Nest's log lines, and its exit code or signal. */
  async function run(...nodeArgs: string[]): Promise<[string, unknown]> {
    const child = spawn(process.execPath, [...nodeArgs, program], { stdio: ['ignore', 'pipe', 'inherit'] })
    let output = ''
    child.stdout.on('data', (chunk) => {
      output += chunk
    })
    const [code, signal] = await once(child, 'close')
    return [output.replace(/^.*\[Nest\].*\n/gm, ''), code ?? signal]
  }
  const PAGES = 'invoice 42, page 1\ninvoice 42, page 2\ninvoice 42, page 3\n'

  test('runs', async () => {
    expect(await run()).toEqual([PAGES, 0])
    await redis.expectOnlyTokens()
  })

  test('finishes its work after SIGTERM', async () => {
    // The example sends the signal to itself, because one from this process could arrive after the last page.
    const signalAtFirstPage = `
      const { log } = console
      console.log = (line) => {
        log(line)
        if (line.endsWith('page 1')) process.kill(process.pid, 'SIGTERM')
      }`
    const [output, signal] = await run('--import', `data:text/javascript,${encodeURIComponent(signalAtFirstPage)}`)
    expect(output).toBe(PAGES)
    expect(signal).toBe('SIGTERM')
    await redis.expectOnlyTokens()
  })

  test('matches the documentation', () => {
    expect(read('docs/nestjs.md')).toContain(`\`\`\`ts\n${read(source)}\`\`\``)
  })
})
