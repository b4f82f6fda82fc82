import { describe, expect, test } from 'vitest'
import { createLocksmith, type LocksmithOptions } from '../../../src/index.js'
import { getRejection, useLocksmiths, waitForWaiters } from '../../support/locksmiths.js'
import { startQuorumServers } from '../../support/servers/quorum.js'
import { useRedis } from '../../support/servers/redis.js'
import { errorReplyCommand, startRewritingProxy } from '../../support/servers/rewriting-proxy.js'

/** Hosted servers disable some commands. They reply that the command is unknown, not that a permission is missing. */

/** Locking works without these commands. A waiter without notifications polls every two seconds. */
const OPTIONAL_COMMANDS = ['CLIENT', 'CLUSTER', 'CONFIG', 'EVALSHA', 'GETRANGE', 'HELLO', 'PUBLISH', 'PUBSUB', 'SUBSCRIBE', 'TYPE']

describe.each(OPTIONAL_COMMANDS)('a server without %s', (command) => {
  const redis = useRedis({ args: ['--rename-command', command, ''] })
  const createTestLocksmith = useLocksmiths(redis)

  test.each(['url', 'nodes'])('supports locks through `%s`', async (option) => {
    const options: LocksmithOptions = option === 'url' ? {} : { nodes: [redis.port] }
    const [a, b] = [createTestLocksmith(options), createTestLocksmith(options)]
    const lock = await a.acquire('k')
    const next = b.acquire('k', { waitMs: 20_000 })
    await waitForWaiters(a, 'k')
    await lock.release()
    await (await next).release()
  })
})

const redis = useRedis()
const createTestLocksmith = useLocksmiths(redis)

test.each([
  "ERR unknown command 'INFO'",
  'ERR unknown command `INFO`, with args beginning with: ',
  'ERR Command is not available: INFO',
  "ERR command 'INFO' not support for normal user",
  'ERR unsupported command INFO',
])('a single node without INFO is used as a standalone server: %s', async (message) => {
  const port = await startRewritingProxy(redis, (args) => (args[0] === 'INFO' ? errorReplyCommand(message) : args))
  for (const options of [{ nodes: [port] }, { url: `redis://127.0.0.1:${port}` }])
    await (await createTestLocksmith(options).acquire('k')).release()
})

test('several nodes without INFO are rejected immediately, with the reason', async ({ skip }) => {
  const { servers } = await startQuorumServers(3, skip)
  const withoutInfo = (args: readonly string[]) => (args[0] === 'INFO' ? errorReplyCommand("ERR unknown command 'INFO'") : args)
  const nodes = await Promise.all(servers.map((server) => startRewritingProxy(server, withoutInfo)))
  const locksmith = createLocksmith({ nodes })
  expect(await getRejection(locksmith.acquire('k'))).toMatchObject({
    code: 'LOCK_UNAVAILABLE',
    message: expect.stringContaining('INFO is required to detect the topology'),
  })
  await locksmith.close()
})

describe('the error names the missing command and the feature that requires this command', () => {
  const disableCommands = async (...commands: string[]): Promise<LocksmithOptions> => ({
    nodes: [
      await startRewritingProxy(redis, (args) =>
        commands.includes(args[0] as string) ? errorReplyCommand(`ERR unknown command '${args[0]}'`) : args,
      ),
    ],
  })

  test('minReplicas', async () => {
    const locksmith = createTestLocksmith({ ...(await disableCommands('WAIT')), minReplicas: 1 })
    expect((await getRejection(locksmith.acquire('k'))).message).toContain("unknown command 'WAIT'; minReplicas requires this command")
  })

  test('query() without a name', async () => {
    const locksmith = createTestLocksmith(await disableCommands('SCAN'))
    expect((await getRejection(locksmith.query())).message).toContain(
      "unknown command 'SCAN'; query() without a name requires this command",
    )
    expect(await locksmith.query({ name: 'k' })).toEqual({ held: [], pending: [] })
  })

  test('every lock', async () => {
    const locksmith = createTestLocksmith(await disableCommands('EVALSHA', 'EVAL'))
    expect((await getRejection(locksmith.acquire('k'))).message).toContain("unknown command 'EVAL'; every lock requires this command")
  })
})

describe('a server without a command that the scripts need', () => {
  const redisWithoutZadd = useRedis({ args: ['--rename-command', 'ZADD', ''] })
  const createWithoutZadd = useLocksmiths(redisWithoutZadd)

  test('the error lists the commands that locks need', async () => {
    await createWithoutZadd().acquire('k')
    const { message } = await getRejection(createWithoutZadd().acquire('k'))
    expect(message).toMatch(/; locks need .*ZADD/)
  })
})
