import { createHash } from 'node:crypto'
import { expect, test } from 'vitest'
import { ClientError, type NodeCommand, replyError } from '../../../../../../../src/store/redis/clients/client.js'
import { ForeignReplyError } from '../../../../../../../src/store/redis/clients/shared/call-id.js'
import type { KeylessCommands } from '../../../../../../../src/store/redis/clients/shared/external/keyless-commands.js'
import { PinnedDatabase } from '../../../../../../../src/store/redis/clients/shared/external/pinned-database.js'
import { flushPromises } from '../../../../../../support/store/fake-store.js'

/** Server replies are mocked here. test/stores/redis/clients/conformance.ci.test.ts covers real replies of client libraries. */

const EXTERNAL_CLIENT = 'id=7 addr=10.0.0.1:4000 laddr=10.0.0.9:6379 fd=8 name= db=5 sub=0 lib-name=x'
const UNRELATED_CLIENT = 'id=7 addr=10.0.0.2:4000 laddr=10.0.0.9:6379 fd=8 name= db=3 sub=0 lib-name=x'

/** Creates a mock server. `overrides` sets the reply or error for individual commands. */
function createServer(overrides: Record<string, unknown> = {}, selected?: number) {
  const sent: string[] = []
  const send: NodeCommand = async (args) => {
    const [name, firstArg = ''] = args
    if (firstArg === 'return ARGV[1]') return overrides['order check'] ?? args.at(-1)
    const isPermissionCheck = firstArg.startsWith('local may =')
    const command = name === 'CLIENT' ? `CLIENT ${firstArg}` : isPermissionCheck ? 'permission check' : args.join(' ')
    sent.push(command)
    const replies: Record<string, unknown> = { EVAL: 2, 'CLIENT INFO': EXTERNAL_CLIENT, ...overrides }
    const reply = name === 'CLIENT' ? replies[command] : isPermissionCheck ? replies.EVAL : 'done'
    if (reply instanceof Error) throw reply
    return reply
  }
  return { sent, send, sendExternal: send, getSelectedDatabase: () => selected }
}

const withSelect = (script: string, database = 5) => `redis.pcall('SELECT', '${database}') ${script}`

test('runs commands in order when they are sent before the database is known', async () => {
  const server = createServer()
  const pinned = new PinnedDatabase(server)
  const replies = ['a', 'b'].map((script) => pinned.send(['EVAL', script, '0']))
  expect(await Promise.all([...replies, pinned.send(['WAIT', '1', '5'])])).toEqual(['done', 'done', 'done'])
  expect(server.sent).toEqual(['permission check', 'CLIENT INFO', `EVAL ${withSelect('a')} 0`, `EVAL ${withSelect('b')} 0`, 'WAIT 1 5'])
})

test('keeps a WAIT behind its script if the detection has to be repeated with the key of that script', async () => {
  const server = createServer()
  const send: NodeCommand = async (args) => {
    if (!args[1]?.includes('MOVE')) return server.send(args)
    if (args[3] === 'channel') throw replyError('NOPERM No permissions to access a key')
    return [args[4], 5]
  }
  const keyless = { sendIfHarmless: (args, sendNow) => sendNow(args) } as KeylessCommands
  const pinned = new PinnedDatabase({ ...server, send, keyless })

  pinned.startDetection('channel')
  await Promise.all([pinned.send(['EVAL', 'a', '1', 'key']), pinned.send(['WAIT', '1', '5'])])
  expect(server.sent).toEqual([`EVAL ${withSelect('a')} 1 key`, 'WAIT 1 5'])
})

test('uses the hash of the rewritten script once the source is known, and forces NOSCRIPT until then', async () => {
  const server = createServer()
  const pinned = new PinnedDatabase(server)
  const sha1 = (source: string) => createHash('sha1').update(source).digest('hex')
  await pinned.send(['EVALSHA', sha1('a'), '0'])
  expect(server.sent.at(-1)).toBe(`EVALSHA ${'0'.repeat(40)} 0`)
  await pinned.send(['EVAL', 'a', '0'])
  await pinned.send(['EVALSHA', sha1('a'), '0'])
  expect(server.sent.at(-1)).toBe(`EVALSHA ${sha1(withSelect('a'))} 0`)
})

test.each([
  ['may not select a database', { EVAL: 0 }],
  ['may not run scripts', { EVAL: replyError("NOPERM this user has no permissions to run the 'eval' command") }],
])('sends commands unchanged if the user %s', async (_, overrides) => {
  const server = createServer(overrides, 3)
  const pinned = new PinnedDatabase(server)
  await pinned.send(['EVALSHA', 'x', '0'])
  expect(server.sent).toEqual(['permission check', 'EVALSHA x 0'])
})

test.each([
  ['the user may not run CLIENT commands', { EVAL: 1 }, ['permission check']],
  [
    'the server does not support the CLIENT subcommands',
    {
      'CLIENT INFO': replyError("ERR Unknown subcommand or wrong number of arguments for 'INFO'"),
      'CLIENT ID': replyError('ERR unknown command'),
    },
    ['permission check', 'CLIENT INFO', 'CLIENT ID'],
  ],
])('uses the database that the library reports if %s', async (_, overrides, probes) => {
  const server = createServer(overrides, 3)
  await new PinnedDatabase(server).send(['EVAL', 'a', '0'])
  expect(server.sent).toEqual([...probes, `EVAL ${withSelect('a', 3)} 0`])
})

test('finds the connection in CLIENT LIST before Redis 6.2', async () => {
  const unknown = replyError("ERR Unknown subcommand or wrong number of arguments for 'INFO'")
  const list = `id=70 addr=10.0.0.1:4001 name= db=1 sub=0\n${EXTERNAL_CLIENT}\n`
  const server = createServer({ 'CLIENT INFO': unknown, 'CLIENT ID': 7, 'CLIENT LIST': list })
  await new PinnedDatabase(server).send(['EVAL', 'a', '0'])
  expect(server.sent.at(-1)).toBe(`EVAL ${withSelect('a')} 0`)
})

test('sends no command if a reply of the detection may belong to another command', async () => {
  const server = createServer({ 'order check': 'OK' })
  await expect(new PinnedDatabase(server).send(['EVAL', 'a', '0'])).rejects.toBeInstanceOf(ForeignReplyError)
  expect(server.sent).toEqual(['permission check'])
})

test('retries detection after the server replies LOADING', async () => {
  const overrides: Record<string, unknown> = { EVAL: replyError('LOADING Redis is loading the dataset in memory') }
  const server = createServer(overrides)
  const pinned = new PinnedDatabase(server)
  await expect(pinned.send(['EVAL', 'a', '0'])).rejects.toMatchObject({ replyCode: 'LOADING' })
  overrides.EVAL = 2
  await pinned.send(['EVAL', 'a', '0'])
  expect(server.sent).toEqual(['permission check', 'permission check', 'CLIENT INFO', `EVAL ${withSelect('a')} 0`])
})

test('rejects pending commands when the connection is lost during detection', async () => {
  const pinned = new PinnedDatabase({ ...createServer(), send: () => new Promise(() => {}) })
  const reply = pinned.send(['EVAL', 'a', '0'])
  const loss = new ClientError('CONNECTION', 'reset')
  pinned.abortDetection(loss)
  await expect(reply).rejects.toBe(loss)
})

test('gives a fallback connection the current database of the external connection', async () => {
  const pinned = new PinnedDatabase(createServer({ 'CLIENT INFO': EXTERNAL_CLIENT.replace('db=5', 'db=0') }, 2))
  pinned.identifyConnection()
  await flushPromises()
  expect(await pinned.resolveDatabase(createServer({ 'CLIENT LIST': EXTERNAL_CLIENT }).send)).toBe(5)
  // After a failover the address may point to another server, where the same id belongs to another client.
  expect(await pinned.resolveDatabase(createServer({ 'CLIENT LIST': UNRELATED_CLIENT }).send)).toBe(2)
})

test('attempts detection at most twice through a proxy that disconnects on CLIENT INFO', async () => {
  const overrides = { 'CLIENT INFO': new Promise(() => {}) }
  const server = createServer(overrides, 3)
  const pinned = new PinnedDatabase(server)
  for (let loss = 0; loss < 3; loss++) {
    pinned.identifyConnection()
    await flushPromises()
    pinned.onConnectionLost()
    pinned.abortDetection(new ClientError('CONNECTION', 'reset'))
  }
  expect(server.sent).toEqual(['permission check', 'CLIENT INFO', 'permission check', 'CLIENT INFO'])
  expect(await pinned.send(['EVAL', 'a', '0'])).toBe('done')
  expect(server.sent.at(-1)).toBe(`EVAL ${withSelect('a', 3)} 0`)
})
