import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import { freePort } from '../../../../scripts/servers/redis-server.mjs'
import { useRedis } from '../../../support/servers/redis.js'
import { until } from '../../../support/util/until.js'

/** When a client keeps its process alive, and when the process exits on its own. */

const redis = useRedis()
const root = fileURLToPath(new URL('../../../..', import.meta.url))
const children = new Set<ChildProcess>()
let outDir: string

beforeAll(() => {
  // Compile into node_modules, so that the output can resolve packages.
  const cache = join(root, 'node_modules', '.cache')
  mkdirSync(cache, { recursive: true })
  outDir = mkdtempSync(join(cache, 'clients-'))
  const tsc = join(dirname(createRequire(import.meta.url).resolve('typescript/package.json')), 'bin', 'tsc')
  // Type errors are checked elsewhere.
  const args = [tsc, '-p', root, '--outDir', outDir, '--declaration', 'false', '--noEmitOnError', 'false']
  const { stdout } = spawnSync(process.execPath, args, { encoding: 'utf8' })
  if (!existsSync(join(outDir, 'store', 'redis', 'clients', 'builtin', 'client.js'))) throw new Error(stdout)
})

afterEach(() => {
  for (const child of children) child.kill('SIGKILL')
})

afterAll(() => rmSync(outDir, { recursive: true, force: true }))

interface Child {
  readonly lines: string[]
  readonly exited: Promise<{ code: number | null; errors: string }>
  isAlive(): boolean
}

/** Runs a script with `client`, a built-in client for `port`, and `print`, which prints a line. */
function run(script: string, port: number, options = {}): Child {
  const source = `
    const { BuiltinClient } = require(${JSON.stringify(join(outDir, 'store', 'redis', 'clients', 'builtin', 'client.js'))})
    const { toRedisClient } = require(${JSON.stringify(join(outDir, 'store', 'redis', 'clients', 'detect.js'))})
    const options = { ...${JSON.stringify(options)}, socket: { host: '127.0.0.1', port: ${port} } }
    const client = new BuiltinClient({ options, label: 'redis' })
    const print = (line) => process.stdout.write(line + '\\n')
    const noopListener = { message() {}, restored() {} }
    const up = () => new Promise((resolve) => client.watch({ up: resolve, down() {} }))
    const main = async () => {${script}}
    main()`
  const child = spawn(process.execPath, ['-e', source], { cwd: root, stdio: ['ignore', 'pipe', 'pipe'] })
  children.add(child)
  const lines: string[] = []
  let errors = ''
  child.stdout.on('data', (data) => lines.push(...String(data).trim().split('\n')))
  child.stderr.on('data', (data) => (errors += data))
  const exited = new Promise<{ code: number | null; errors: string }>((resolve) => {
    child.on('close', (code) => {
      children.delete(child)
      resolve({ code, errors })
    })
  })
  return { lines, exited, isAlive: () => children.has(child) }
}

async function expectCleanExit(child: Child): Promise<void> {
  const timeout = new Promise((resolve) => setTimeout(resolve, 10_000, 'still alive'))
  expect(await Promise.race([child.exited, timeout])).toEqual({ code: 0, errors: '' })
}

test.each([{ RESP: 3 }, { RESP: 2 }])('an idle client does not keep the process alive: %o', async (options) => {
  const script = `
    client.keepProcessAlive(true)
    await client.subscribe('c', noopListener)
    print(await client.command(['PING']))
    client.keepProcessAlive(false)`
  const child = run(script, redis.port, options)
  await expectCleanExit(child)
  expect(child.lines).toEqual(['PONG'])
})

test('connect() alone does not keep the process alive', async () => {
  await expectCleanExit(run('client.connect()', redis.port))
})

test.each(['localhost', '127.0.0.1'])('retrying a closed port on %s does not keep the process alive', async (host) => {
  const script = `
    options.socket.host = '${host}'
    client.connect()
    const timer = setTimeout(() => {}, 20_000)
    let downs = 0
    client.watch({ up() {}, down: () => ++downs === 3 && clearTimeout(timer) })`
  await expectCleanExit(run(script, await freePort()))
})

test('a connection to a host’s second address does not keep the process alive', async () => {
  const script = `
    const addresses = [{ address: '127.0.0.77', family: 4 }, { address: '127.0.0.1', family: 4 }]
    Object.assign(options.socket, { host: 'two.example', autoSelectFamily: true, lookup: (_, __, done) => done(null, addresses) })
    client.connect()
    await up()
    print('up')`
  const child = run(`const timer = setTimeout(() => {}, 20_000); ${script}; clearTimeout(timer)`, redis.port)
  await expectCleanExit(child)
  expect(child.lines).toEqual(['up'])
})

test('a connection to an unresponsive server does not keep the process alive', async () => {
  await redis.server.pause()
  try {
    await expectCleanExit(run('client.connect(); setTimeout(() => {}, 200)', redis.port))
  } finally {
    redis.server.resume()
  }
})

test('a command in flight keeps the process alive until the reply arrives', async () => {
  const script = `
    client.keepProcessAlive(true)
    client.connect()
    await up()
    // This returns at once, but the client then tolerates a minute without replies. Otherwise it would reconnect after 750 ms.
    await client.command(['WAIT', '0', '60000'])
    const reply = client.command(['BLPOP', 'list', '0'])
    print('sent')
    print(String(await reply))
    client.keepProcessAlive(false)`
  const child = run(script, redis.port)
  await until(() => child.lines.includes('sent'))
  await new Promise((resolve) => setTimeout(resolve, 300))
  expect(child.isAlive()).toBe(true)
  await redis.command('RPUSH', 'list', 'item')
  await expectCleanExit(child)
  expect(child.lines).toEqual(['sent', 'list,item'])
})

test('keepProcessAlive(true) keeps the process alive while the server is unreachable, until it is turned off', async () => {
  const port = await freePort()
  const script = `
    client.keepProcessAlive(true)
    client.connect()
    await new Promise((resolve) => client.watch({ up() {}, down: resolve }))
    await new Promise((resolve) => setTimeout(resolve, 700).unref())
    print('given up')
    client.keepProcessAlive(false)`
  const child = run(script, port)
  await expectCleanExit(child)
  expect(child.lines).toEqual(['given up'])
})

test('a new connection inherits the keepProcessAlive setting', async () => {
  const script = `
    client.keepProcessAlive(true)
    client.connect()
    await up()
    print('up')
    await up()
    print('up again')
    client.keepProcessAlive(false)`
  const child = run(script, redis.port)
  await until(() => child.lines.includes('up'))
  await redis.killClients()
  await expectCleanExit(child)
  expect(child.lines).toEqual(['up', 'up again'])
})

const externalClients: [string, string][] = [
  ['redis-4', "require('redis-4').createClient(options); caller.unref(); await caller.connect()"],
  ['redis-6', "require('redis-6').createClient({ ...options, RESP: 2 }); caller.unref(); await caller.connect()"],
  [
    'ioredis-6',
    `new (require('ioredis-6').Redis)(options.socket)
     await new Promise((resolve) => caller.once('ready', resolve))
     caller.stream.unref()`,
  ],
  [
    'redis-3',
    `require('redis-3').createClient(options.socket)
     await new Promise((resolve) => caller.once('ready', resolve))
     caller.unref()`,
  ],
]

test.each(externalClients)(
  'the subscriber connection of an external %s client never keeps the process alive',
  async (_, createClientCode) => {
    const script = `
    const timer = setTimeout(() => {}, 20_000)
    const caller = ${createClientCode}
    caller.on('error', () => {})
    const adapter = toRedisClient(caller)
    await adapter.subscribe('c', noopListener)
    print('subscribed')
    clearTimeout(timer)`
    const child = run(script, redis.port)
    await expectCleanExit(child)
    expect(child.lines).toEqual(['subscribed'])
  },
)
