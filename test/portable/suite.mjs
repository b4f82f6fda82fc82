// Tests what depends on the operating system. main.mjs runs this file in a project that has the packed package.

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { after, test } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { createLocksmith } from 'halocksmith'

const TIMEOUT_MS = 180_000
const STORE_URL = 'file:.locks'
const HEADER = `import fs from 'node:fs'
  import { createLocksmith } from 'halocksmith'
  const locksmith = createLocksmith({ url: '${STORE_URL}' })`

const locksmith = createLocksmith({ url: STORE_URL, waitMs: TIMEOUT_MS })
const children = []
after(() => {
  for (const child of children) child.kill('SIGKILL')
  return locksmith.close()
})

function start(...args) {
  const env = { ...process.env, HALOCKSMITH_URL: STORE_URL }
  const child = spawn(process.execPath, args, { env, stdio: ['ignore', 'pipe', 'inherit'], timeout: TIMEOUT_MS })
  children.push(child)
  const program = { child, output: '', exited: once(child, 'close').then(([code]) => ({ code, output: program.output })) }
  child.stdout.setEncoding('utf8').on('data', (text) => (program.output += text))
  return program
}

const startModule = (code) => start('--input-type=module', '-e', code)
const cli = (...args) => start('node_modules/halocksmith/dist/cli/main.js', ...args)

async function until(condition) {
  const signal = AbortSignal.timeout(TIMEOUT_MS)
  while (!(await condition())) await delay(20, undefined, { signal })
}

test("runs the README's first example", async () => {
  const [, example] = /^```js.*\r?\n([\s\S]*?)^```/m.exec(readFileSync('node_modules/halocksmith/README.md', 'utf8'))
  assert.deepEqual(await startModule(example).exited, { code: 0, output: 'Only one process at a time runs this.\n' })
})

test('four processes lose no update', async () => {
  writeFileSync('counter', '0')
  const code = `${HEADER}
    const increment = async () => fs.writeFileSync('counter', String(Number(await fs.promises.readFile('counter', 'utf8')) + 1))
    for (let i = 0; i < 50; i++) await locksmith.using('counter', increment)`
  for (const { exited } of Array.from({ length: 4 }, () => startModule(code))) assert.equal((await exited).code, 0)
  assert.equal(readFileSync('counter', 'utf8'), '200')
})

test('a blocked holder keeps its lock, and a killed one passes it on', async () => {
  const holder = startModule(`${HEADER}
    fs.writeSync(1, String((await locksmith.acquire('blocked')).fencingToken))
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)`)
  await until(() => holder.output !== '')
  await assert.rejects(locksmith.acquire('blocked', { waitMs: 2_000 }), { code: 'LOCK_TIMEOUT' })
  const token = locksmith.using('blocked', (lock) => lock.fencingToken)
  await until(async () => (await locksmith.query({ name: 'blocked' })).pending.length === 1)
  holder.child.kill('SIGKILL')
  assert.ok((await token) > Number(holder.output))
})

test('a cached result outlives its process', async () => {
  await startModule(`${HEADER}\nawait locksmith.once('job', { keepMs: 600_000 }, () => 'first')`).exited
  assert.equal(await locksmith.once('job', () => 'second'), 'first')
})

test('lock files exclude processes, and recover from crashes', async () => {
  assert.deepEqual(await start('lockfile.mjs').exited, { code: 0, output: 'done\n' })
})

test('run passes on arguments and exit codes', async () => {
  const text = 'a "b" & %PATH% $HOME'
  const command = [process.execPath, '-p', 'process.exitCode = 3, process.argv[1]', text]
  assert.deepEqual(await cli('run', 'x', '--', ...command).exited, { code: 3, output: `${text}\n` })
  assert.equal((await cli('run', 'x', '-c', 'exit 4').exited).code, 4)
})

test('ls lists a running command, and release terminates it', async () => {
  const running = cli('run', 'long', '--', process.execPath, '-p', `setTimeout(() => {}, ${2 * TIMEOUT_MS}), process.pid`)
  await until(() => running.output !== '')
  assert.match((await cli('ls').exited).output, /^long /m)
  assert.equal((await cli('release', '--yes', 'long').exited).code, 0)
  assert.equal((await running.exited).code, 75)
  assert.throws(() => process.kill(Number(running.output), 0), { code: 'ESRCH' })
})

test('doctor finds no problem', async () => {
  const { code, output } = await cli('doctor').exited
  assert.equal(code, 0, output)
})
