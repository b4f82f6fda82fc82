import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { cp, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { runNode } from '../../../package/run.js'
import { compile, linkPackages, NEST_DECORATORS } from '../../../support/nestjs/project.js'
import { useRedis } from '../../../support/servers/redis.js'
import { until } from '../../../support/util/until.js'
import { read } from '../../../tidy/tree.js'

// Programs in TypeScript, compiled and run as their users do it.

const redis = useRedis()
const folders: string[] = []

async function makeProject(): Promise<string> {
  const project = await mkdtemp(join(tmpdir(), 'halocksmith-nestjs-'))
  folders.push(project)
  await linkPackages(project)
  return project
}
afterAll(() => Promise.all(folders.map((folder) => rm(folder, { recursive: true, force: true }))))

beforeEach(() => {
  process.env.REDIS_URL = redis.url
})

test.each([
  ["Nest's decorators, CommonJS", 'commonjs', NEST_DECORATORS],
  ["Nest's decorators, ES modules", 'module', NEST_DECORATORS],
  ['standard decorators', 'commonjs', {}],
])('%s', async (_, type, options) => {
  const project = await makeProject()
  await writeFile(join(project, 'package.json'), JSON.stringify({ type }))
  const program = await compile(project, 'test/support/nestjs/decorators.ts', { ...options, skipLibCheck: true })
  expect(await runNode(project, program)).toBe('done\n')
})

test.each([
  ['modules without names have locksmiths of their own', 'features'],
  ['a deploy answers all requests, and ends what runs before its database', 'deploy'],
])('%s', async (_, name) => {
  const project = await makeProject()
  await writeFile(join(project, 'package.json'), '{}')
  const program = await compile(project, `test/support/nestjs/${name}.ts`, { ...NEST_DECORATORS, skipLibCheck: true })
  expect(await runNode(project, program)).toBe('done\n')
})

describe('examples/nestjs', () => {
  const source = 'examples/nestjs/main.ts'
  let program = ''
  beforeAll(async () => {
    const project = await makeProject()
    await cp(fileURLToPath(new URL('../../../../examples/nestjs', import.meta.url)), project, { recursive: true })
    program = await compile(project, source)
  })

  /** Runs it to its end, with what it prints of its own. */
  async function run(meanwhile: (child: ChildProcess, printed: () => string) => Promise<void>): Promise<[string, unknown]> {
    const child = spawn(process.execPath, [program], { stdio: ['ignore', 'pipe', 'inherit'] })
    let output = ''
    child.stdout.on('data', (chunk) => {
      output += chunk
    })
    const ended = once(child, 'close')
    await meanwhile(child, () => output)
    const [code, signal] = await ended
    return [output.replace(/^.*\[Nest\].*\n/gm, ''), code ?? signal]
  }
  const PAGES = 'invoice 42, page 1\ninvoice 42, page 2\ninvoice 42, page 3\n'

  test('runs', async () => {
    expect(await run(async () => {})).toEqual([PAGES, 0])
    await redis.expectOnlyTokens()
  })

  test('comes to its end after SIGTERM', async () => {
    const [output, signal] = await run(async (child, printed) => {
      await until(() => printed().includes('page 1'), { what: 'the first page', timeoutMs: 20_000 })
      child.kill('SIGTERM')
    })
    expect(output).toBe(PAGES)
    expect(signal).toBe('SIGTERM')
    await redis.expectOnlyTokens()
  })

  test('is what the documentation shows', () => {
    expect(read('docs/nestjs.md')).toContain(`\`\`\`ts\n${read(source)}\`\`\``)
  })
})
