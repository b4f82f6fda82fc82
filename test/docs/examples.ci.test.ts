// Tests the examples in the documentation, according to the info string of each code fence:
//
//   js run, ts run    runs verbatim, against a test server or in a temporary directory
//   ts, ts run        compiles in strict mode against the built package, as does every `@example` in the declaration files
//   ts signature      is skipped, because it is not a module
//   ts external       is skipped, because it imports a package that is not a development dependency

import { execFile } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { describe, expect, test } from 'vitest'
import { compileExamples, type Example, findCodeBlocks, findJsdocExamples } from '../support/doc-examples.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { usePostgres } from '../support/servers/postgres.js'
import { createRoleWithDatabase } from '../support/servers/postgres-role.js'
import { useRedis } from '../support/servers/redis.js'

const root = fileURLToPath(new URL('../..', import.meta.url))
const redis = useRedis()

/** The URLs that the examples use for the SQLite store: a directory next to the program. */
const FILE_URL = /'file:\.?locks'/g

const blocks = findCodeBlocks()
const examples = blocks.filter(({ info }) => /^[jt]s run$/.test(info))
const typescriptBlocks = blocks.filter(({ info }) => /^ts( run)?$/.test(info))
const jsdocExamples = findJsdocExamples()
const compiled = compileExamples([...typescriptBlocks, ...jsdocExamples])

const getJavascript = (example: Example): string => compiled.get(example)?.javascript ?? example.code

const inFile = examples.filter(({ code }) => code.match(FILE_URL))
const inDatabase = examples.filter(({ code }) => code.includes('env.DATABASE_URL'))

test('the documentation has examples, and the first needs no server', () => {
  expect(examples.length).toBeGreaterThan(10)
  expect(inFile).toContain(examples[0])
})

test('finds every TypeScript example', () => {
  const misspelled = blocks.filter(({ info }) => /^([cm]?ts|typescript)\b/.test(info) && !/^ts( run| signature| external)?$/.test(info))
  expect(misspelled.map(({ where }) => where)).toEqual([])
  expect(jsdocExamples.length).toBeGreaterThan(10)
})

// These titles are not interpolated with `$where`, which truncates long paths.
for (const example of compiled.keys()) {
  test(`${example.where} compiles`, () => expect(compiled.get(example)?.errors).toEqual([]))
}

test.for(examples.filter((example) => !inFile.includes(example) && !inDatabase.includes(example)))('$where runs', async (example) => {
  const code = getJavascript(example)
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

test.for(['lock-store', 'client-adapter'])('examples/custom-store/%s.test.mjs passes', async (name) => {
  expect(await run(readFileSync(`${root}/examples/custom-store/${name}.test.mjs`, 'utf8'))).toMatch(/pass [1-9]/)
})

describe('with the SQLite store', () => {
  test.for(inFile)('$where runs, and prints something each time', async (example) => {
    const program = getJavascript(example).replace(FILE_URL, JSON.stringify(`file:${createTempDir()}`))
    expect(await run(program)).not.toBe('')
    expect(await run(program)).not.toBe('')
  })

  test("each one-liner in the README's table runs the job", async () => {
    const rows = readFileSync(`${root}/README.md`, 'utf8').matchAll(
      /^\| .* \| `((?:locksmith\.|createRateLimiter)[^`]+)`(?:, then `(.+)`)?/gm,
    )
    // Replace the placeholder callback with a real job.
    const calls = Array.from(rows, ([, call = '', next]) =>
      next ? `${call}; await ${next}.then(job)` : call.replace(/(?:async )?\((?:lock)?\) => .*$/, 'job)'),
    )
    expect(calls.length).toBeGreaterThan(5)
    const program = `import { createLocksmith } from 'halocksmith'
      import { createRateLimiter } from 'halocksmith/rate-limit'
      const runId = 'run-42'
      const locksmith = createLocksmith({ url: ${JSON.stringify(`file:${createTempDir()}`)} })
      const job = () => console.log('done')
      ${calls.map((call) => `await ${call}`).join('\n')}
      await locksmith.close()`
    expect(await run(program)).toBe('done\n'.repeat(calls.length))
  })

  test("the command in the README's table runs the script", async () => {
    const cwd = createTempDir()
    writeFileSync(`${cwd}/backup.sh`, '#!/bin/sh\necho done\n', { mode: 0o755 })
    const [, command = ''] = /^\| .* \| `halocksmith ([^`]+)`/m.exec(readFileSync(`${root}/README.md`, 'utf8')) ?? []
    const args = command.split(' ').map((arg) => (arg === 'file:/var/lock/app' ? `file:${cwd}/locks` : arg))
    expect(args).toContain(`file:${cwd}/locks`)
    const output = await promisify(execFile)(process.execPath, [`${root}/dist/cli/main.js`, ...args], { cwd, timeout: 50_000 })
    expect(output).toEqual({ stdout: 'done\n', stderr: '' })
  })
})

describe('with the PostgreSQL store', () => {
  const postgres = usePostgres()

  test.for(inDatabase)('$where runs, and prints something', async (example) => {
    expect(await run(getJavascript(example), 'module', await createRoleWithDatabase(postgres))).not.toBe('')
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
