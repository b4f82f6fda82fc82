// The examples in the documentation are programs: each block marked `js run` is run as it stands, against a server or in a folder of the test's own.

import { execFile } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { describe, expect, test } from 'vitest'
import { tempFolder } from '../../support/file/sqlite.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { addressOfRole } from '../../support/servers/postgres-role.js'
import { useRedis } from '../../support/servers/redis.js'

const root = fileURLToPath(new URL('../../..', import.meta.url))
const redis = useRedis()

/** Where examples have their locks: a folder beside the program. */
const FOLDER = "'file:locks'"

interface Example {
  readonly where: string
  readonly code: string
}

function examplesIn(file: string): Example[] {
  const text = readFileSync(`${root}/${file}`, 'utf8')
  return [...text.matchAll(/^```js run\n([\s\S]*?)^```/gm)].map((found) => {
    const line = text.slice(0, found.index).split('\n').length
    return { where: `${file}:${line}`, code: found[1] as string }
  })
}

function documents(): string[] {
  const pages = readdirSync(`${root}/docs`, { recursive: true }).map((file) => `docs/${String(file).replaceAll('\\', '/')}`)
  return ['README.md', ...pages].filter((file) => file.endsWith('.md'))
}

const examples = documents().flatMap(examplesIn)

const inFile = examples.filter(({ code }) => code.includes(FOLDER))
const inDatabase = examples.filter(({ code }) => code.includes('env.DATABASE_URL'))

test('there are examples, of which the first needs no server', () => {
  expect(examples.length).toBeGreaterThan(10)
  expect(inFile).toContain(examples[0])
})

test.for(examples.filter((example) => !inFile.includes(example) && !inDatabase.includes(example)))('$where runs', async ({ code }) => {
  const isModule = /^import /m.test(code)
  // The example of halocksmith 2 has no address in it, and calls the reader's own function; it never closes its connection, which holds nothing up.
  const program = isModule
    ? code
    : `let done = 0; const doSomething = () => { done++ }; process.on('exit', () => { if (done !== 1) process.exitCode = 1 })
       setTimeout(() => {}, 1000)
       ${code.replace('timeout: 120', `timeout: 120, nodes: ['127.0.0.1:${redis.port}']`)}`
  await run(program, isModule ? 'module' : 'commonjs')
})

describe('with locks in a file', () => {
  test.for(inFile)('$where runs, and prints something each time', async ({ code }) => {
    const program = code.replace(FOLDER, JSON.stringify(`file:${tempFolder()}`))
    expect(await run(program)).not.toBe('')
    expect(await run(program)).not.toBe('')
  })

  test('what the README says to write for each purpose does run the job', async () => {
    const shown = readFileSync(`${root}/README.md`, 'utf8').matchAll(/^\| .* \| `(locksmith\.[^`]+)`/gm)
    // What runs is the reader's own work.
    const calls = Array.from(shown, ([, call = '']) => call.replace(/\((?:lock)?\) => .*$/, 'job)'))
    expect(calls.length).toBeGreaterThan(5)
    const program = `import { createLocksmith } from 'halocksmith'
      const locksmith = createLocksmith({ url: ${JSON.stringify(`file:${tempFolder()}`)} })
      const job = () => console.log('done')
      ${calls.map((call) => `await ${call}`).join('\n')}
      await locksmith.close()`
    expect(await run(program)).toBe('done\n'.repeat(calls.length))
  })
})

describe('with locks in PostgreSQL', () => {
  const postgres = usePostgres()

  test.for(inDatabase)('$where runs, and prints something', async ({ code }) => {
    expect(await run(code, 'module', await addressOfRole(postgres))).not.toBe('')
  })
})

/** What the program prints. */
async function run(program: string, type = 'module', database = ''): Promise<string> {
  const env = { ...process.env, REDIS_URL: redis.url, DATABASE_URL: database }
  const args = [`--input-type=${type}`, '-e', program]
  const { stdout, stderr } = await promisify(execFile)(process.execPath, args, { cwd: root, env, timeout: 50_000 })
  expect(stderr).toBe('')
  return stdout
}
