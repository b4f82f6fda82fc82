import { describe, expect, test } from 'vitest'
import { createLocksmith, type LocksmithOptions } from '../../../src/index.js'
import { errorOf, useLocksmiths, waitersOf } from '../../support/locksmiths.js'
import { refusal, startChangedServer } from '../../support/servers/changed-server.js'
import { startIndependents } from '../../support/servers/independents.js'
import { useRedis } from '../../support/servers/redis.js'

/** Hosted servers have some commands switched off: they answer that there is no such command, and not that a right is wanting. */

/** Locks do without them; who waits without being told looks every two seconds. */
const DISPENSABLE = ['CLIENT', 'CLUSTER', 'CONFIG', 'EVALSHA', 'GETRANGE', 'HELLO', 'PUBLISH', 'PUBSUB', 'SUBSCRIBE', 'TYPE']

describe.each(DISPENSABLE)('a server without %s', (command) => {
  const redis = useRedis({ args: ['--rename-command', command, ''] })
  const makeLocksmith = useLocksmiths(redis)

  test.each(['url', 'nodes'])('has locks, by `%s`', async (by) => {
    const options: LocksmithOptions = by === 'url' ? {} : { nodes: [redis.port] }
    const [a, b] = [makeLocksmith(options), makeLocksmith(options)]
    const lock = await a.acquire('k')
    const next = b.acquire('k', { waitMs: 20_000 })
    await waitersOf(a, 'k')
    await lock.release()
    await (await next).release()
  })
})

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)

test.each([
  "ERR unknown command 'INFO'",
  'ERR unknown command `INFO`, with args beginning with: ',
  'ERR Command is not available: INFO',
  "ERR command 'INFO' not support for normal user",
  'ERR unsupported command INFO',
])('one node that does not let itself be asked is taken as it is: %s', async (text) => {
  const port = await startChangedServer(redis, (args) => (args[0] === 'INFO' ? refusal(text) : args))
  for (const options of [{ nodes: [port] }, { url: `redis://127.0.0.1:${port}` }])
    await (await makeLocksmith(options).acquire('k')).release()
})

test('several nodes that do not let themselves be asked are refused at once, and why is told', async ({ skip }) => {
  const { servers } = await startIndependents(3, skip)
  const withoutInfo = (args: readonly string[]) => (args[0] === 'INFO' ? refusal("ERR unknown command 'INFO'") : args)
  const nodes = await Promise.all(servers.map((server) => startChangedServer(server, withoutInfo)))
  const locksmith = createLocksmith({ nodes })
  expect(await errorOf(locksmith.acquire('k'))).toMatchObject({
    code: 'LOCK_UNAVAILABLE',
    message: expect.stringContaining('INFO tells what nodes are'),
  })
  await locksmith.close()
})

describe('what can’t be had without a command names it, and what needs it', () => {
  const without = async (...commands: string[]): Promise<LocksmithOptions> => ({
    nodes: [
      await startChangedServer(redis, (args) =>
        commands.includes(args[0] as string) ? refusal(`ERR unknown command '${args[0]}'`) : args,
      ),
    ],
  })

  test('minReplicas', async () => {
    const locksmith = makeLocksmith({ ...(await without('WAIT')), minReplicas: 1 })
    expect((await errorOf(locksmith.acquire('k'))).message).toContain("unknown command 'WAIT'; minReplicas needs it")
  })

  test('query() without a name', async () => {
    const locksmith = makeLocksmith(await without('SCAN'))
    expect((await errorOf(locksmith.query())).message).toContain("unknown command 'SCAN'; query() without a name needs it")
    expect(await locksmith.query({ name: 'k' })).toEqual({ held: [], pending: [] })
  })

  test('every lock', async () => {
    const locksmith = makeLocksmith(await without('EVALSHA', 'EVAL'))
    expect((await errorOf(locksmith.acquire('k'))).message).toContain("unknown command 'EVAL'; every lock needs it")
  })
})

describe('a server without a command that the scripts need', () => {
  const poor = useRedis({ args: ['--rename-command', 'ZADD', ''] })
  const make = useLocksmiths(poor)

  test('tells what locks need', async () => {
    await make().acquire('k')
    const { message } = await errorOf(make().acquire('k'))
    expect(message).toMatch(/; locks need .*ZADD/)
  })
})
