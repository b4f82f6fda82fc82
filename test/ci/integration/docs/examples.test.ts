// Runs every `js run` block in the documentation verbatim, against a test server or in a temporary directory.

import { execFile } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { describe, expect, test } from 'vitest'
import { createTempDir } from '../../../support/file/temp-dir.js'
import { usePostgres } from '../../../support/servers/postgres.js'
import { createRoleWithDatabase } from '../../../support/servers/postgres-role.js'
import { useRedis } from '../../../support/servers/redis.js'

const root = fileURLToPath(new URL('../../../..', import.meta.url))
const redis = useRedis()

/** The URL that the examples use for the SQLite store: a directory next to the program. */
const FILE_URL = "'file:locks'"

interface Example {
  readonly where: string
  readonly code: string
}

function findExamples(file: string): Example[] {
  const text = readFileSync(`${root}/${file}`, 'utf8')
  return [...text.matchAll(/^```js run\n([\s\S]*?)^```/gm)].map((match) => {
    const line = text.slice(0, match.index).split('\n').length
    return { where: `${file}:${line}`, code: match[1] as string }
  })
}

function listPages(): string[] {
  const pages = readdirSync(`${root}/docs`, { recursive: true }).map((file) => `docs/${String(file).replaceAll('\\', '/')}`)
  return ['README.md', ...pages].filter((file) => file.endsWith('.md'))
}

const examples = listPages().flatMap(findExamples)

const inFile = examples.filter(({ code }) => code.includes(FILE_URL))
const inDatabase = examples.filter(({ code }) => code.includes('env.DATABASE_URL'))

test('the documentation has examples, and the first needs no server', () => {
  expect(examples.length).toBeGreaterThan(10)
  expect(inFile).toContain(examples[0])
})

test.for(examples.filter((example) => !inFile.includes(example) && !inDatabase.includes(example)))('$where runs', async ({ code }) => {
  const isModule = /^import /m.test(code)
  // The halocksmith 2 example has no address and calls a user-defined function. It never closes its connection, which does not keep the
  // process alive.
  const program = isModule
    ? code
    : `let done = 0; const doSomething = () => { done++ }; process.on('exit', () => { if (done !== 1) process.exitCode = 1 })
       setTimeout(() => {}, 1000)
       ${code.replace('timeout: 120', `timeout: 120, nodes: ['127.0.0.1:${redis.port}']`)}`
  await run(program, isModule ? 'module' : 'commonjs')
})

describe('with the SQLite store', () => {
  test.for(inFile)('$where runs, and prints something each time', async ({ code }) => {
    const program = code.replace(FILE_URL, JSON.stringify(`file:${createTempDir()}`))
    expect(await run(program)).not.toBe('')
    expect(await run(program)).not.toBe('')
  })

  test("each one-liner in the README's table runs the job", async () => {
    const rows = readFileSync(`${root}/README.md`, 'utf8').matchAll(/^\| .* \| `(locksmith\.[^`]+)`/gm)
    // Replace the placeholder callback with a real job.
    const calls = Array.from(rows, ([, call = '']) => call.replace(/\((?:lock)?\) => .*$/, 'job)'))
    expect(calls.length).toBeGreaterThan(5)
    const program = `import { createLocksmith } from 'halocksmith'
      const locksmith = createLocksmith({ url: ${JSON.stringify(`file:${createTempDir()}`)} })
      const job = () => console.log('done')
      ${calls.map((call) => `await ${call}`).join('\n')}
      await locksmith.close()`
    expect(await run(program)).toBe('done\n'.repeat(calls.length))
  })
})

describe('with the PostgreSQL store', () => {
  const postgres = usePostgres()

  test.for(inDatabase)('$where runs, and prints something', async ({ code }) => {
    expect(await run(code, 'module', await createRoleWithDatabase(postgres))).not.toBe('')
  })
})

/** Runs the program and returns its stdout. */
async function run(program: string, type = 'module', database = ''): Promise<string> {
  const env = { ...process.env, REDIS_URL: redis.url, DATABASE_URL: database }
  const args = [`--input-type=${type}`, '-e', program]
  const { stdout, stderr } = await promisify(execFile)(process.execPath, args, { cwd: root, env, timeout: 50_000 })
  expect(stderr).toBe('')
  return stdout
}
