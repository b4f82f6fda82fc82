import { describe, expect, onTestFinished, test } from 'vitest'
import { BuiltinClient } from '../../../../src/store/redis/clients/builtin/client.js'
import type { RedisClient } from '../../../../src/store/redis/clients/client.js'
import { useLocksmiths } from '../../../support/locksmiths.js'
import { ACL_RULES, getDenials } from '../../../support/servers/acl-rules.js'
import { startProxy } from '../../../support/servers/proxy.js'
import { type TestRedis, useRedis } from '../../../support/servers/redis.js'
import { eventually } from '../../../support/util/until.js'
import {
  acquireAtOnce,
  CI_CLIENTS,
  CI_LIBRARIES,
  createNames,
  findFreeNames,
  getClientLibrary,
  type Handshake,
  URL_OPTION,
  useApplications,
  waitUntilBatched,
} from './applications.js'

/** The precautions against a proxy cost a single server almost nothing, even if the client's handshake gives no sign of what it is. */

const CLIENTS: { id: string; handshake: Handshake }[] = [
  ...CI_CLIENTS.map((id) => ({ id, handshake: 'default' as const })),
  ...CI_LIBRARIES.map((id) => ({ id, handshake: 'minimal' as const })),
]
const LOGIN = { username: 'locks', password: 'secret' }
/** A burst with the script's source in each call would send about 20 MB. */
const MAX_BURST_BYTES = 1_250_000

const redis = useRedis()
const redisWithoutEvalsha = useRedis({ args: ['--rename-command', 'EVALSHA', ''] })
const connect = useApplications()
const makeLocksmith = useLocksmiths(redis)

async function createUser(...rules: readonly string[]): Promise<void> {
  await redis.command('ACL', 'SETUSER', LOGIN.username, 'reset', 'on', `>${LOGIN.password}`, ...rules)
  await redis.command('ACL', 'LOG', 'RESET')
}

const countWrites = async (): Promise<number> => Number(/rdb_changes_since_last_save:(\d+)/.exec(await redis.command('INFO'))?.[1])

describe.each(CLIENTS)('$id with a $handshake handshake', ({ id, handshake }) => {
  async function countFirstBurstBytes(server: TestRedis): Promise<number> {
    const relay = await startProxy(server)
    const { locksmith } = await connect(id, handshake, relay.port)
    await acquireAtOnce(locksmith, createNames('order', 500))
    return [...relay.connections].reduce((sum, { client }) => sum + client.bytesRead, 0)
  }

  test('bursts are batched, also after a reconnect, and without a warning', async () => {
    const relay = await startProxy(redis)
    const { locksmith, warningCodes } = await connect(id, handshake, relay.port)
    await waitUntilBatched(locksmith, relay)
    expect([...warningCodes]).toEqual([])

    relay.resetConnections()
    await eventually(() => waitUntilBatched(locksmith, relay), { timeoutMs: 10_000 })
  })

  test('bursts are batched with the documented ACL, which denies nothing', async () => {
    await createUser(...ACL_RULES)
    const relay = await startProxy(redis)
    const { locksmith } = await connect(id, handshake, relay.port, LOGIN)
    await waitUntilBatched(locksmith, relay)
    await locksmith.acquire('report')
    expect((await locksmith.query()).held).toHaveLength(1)

    // A library's handshake and the detection of its database try CLIENT, and do without it.
    const denials = getDenials(await redis.command('ACL', 'LOG'), LOGIN.username)
    expect(denials.filter((command) => !command.startsWith('client|'))).toEqual([])
  })

  test('bursts are batched for a user without EVAL', async () => {
    await createUser('~*', '&*', '+@all', '-eval')
    // That user relies on the script that another has cached.
    await makeLocksmith().using('report', () => {})
    const relay = await startProxy(redis)
    await waitUntilBatched((await connect(id, handshake, relay.port, LOGIN)).locksmith, relay)
  })

  test('bursts are batched for a user without INFO', async () => {
    await createUser('~*', '&*', '+@all', '-info')
    const relay = await startProxy(redis)
    await waitUntilBatched((await connect(id, handshake, relay.port, LOGIN)).locksmith, relay)
  })

  test('a listing is complete, also as the first request', async () => {
    const names = createNames('order')
    await acquireAtOnce(makeLocksmith(), names)

    const application = await connect(id, handshake, redis.port)
    const { held } = await application.locksmith.query()
    expect(held.map(({ name }) => name).sort()).toEqual(names.sort())
    expect(application.reconnectCount).toBe(0)
  })

  test('the probes that precede the first requests write nothing', async () => {
    const earlierWrites = await countWrites()
    const { locksmith } = await connect(id, handshake, redis.port)
    await Promise.all([locksmith.query(), locksmith.query({ name: 'a' }), locksmith.query({ name: 'b' })])
    await locksmith.close()
    expect(await countWrites()).toBe(earlierWrites)
  })

  test('a first burst of 500 names sends little more than 1 MB if the script is not cached', async () => {
    await redis.command('SCRIPT', 'FLUSH')
    expect(await countFirstBurstBytes(redis)).toBeLessThan(MAX_BURST_BYTES)
  })

  test('a first burst of 500 names sends little more than 1 MB if the server has no EVALSHA', async () => {
    expect(await countFirstBurstBytes(redisWithoutEvalsha)).toBeLessThan(MAX_BURST_BYTES)
  })
})

test.each(CLIENTS.filter(({ id }) => id !== URL_OPTION))(
  '$id with a $handshake handshake: a later SELECT does not move the locks',
  async ({ id, handshake }) => {
    const names = createNames('order')
    await acquireAtOnce(makeLocksmith(), names)
    const { locksmith, client } = await connect(id, handshake, redis.port)
    const setMinReplicas = async (count: number) => void (await redis.command('CONFIG', 'SET', 'min-replicas-to-write', count))
    onTestFinished(() => setMinReplicas(0))

    // A probe that writes would fail now, and leave the database unknown.
    await setMinReplicas(1)
    await locksmith.query({ name: 'report' }).catch(() => {})
    await setMinReplicas(0)
    await client.select(3)
    expect(await findFreeNames(locksmith, names)).toEqual([])
    expect((await locksmith.query()).held).toHaveLength(names.length)
  },
)

describe.each(['redis 0.7', 'haredis'])('%s, which cannot be duplicated, with no_ready_check', (id) => {
  const evictingRedis = useRedis({ args: ['--maxmemory', '1gb', '--maxmemory-policy', 'allkeys-lru'] })

  test('is batched, and lists its locks on a server that evicts', async ({ skip }) => {
    const { skip: reason } = getClientLibrary(id, 'minimal')
    skip(reason !== undefined, `not applicable: ${reason}`)
    const relay = await startProxy(evictingRedis)
    const { locksmith, warningCodes } = await connect(id, 'minimal', relay.port)
    await waitUntilBatched(locksmith, relay)
    await locksmith.acquire('report')
    expect(await evictingRedis.command('HEXISTS', '__halocksmith:{0}:grace', '__halocksmith:{report}')).toBe(1)
    expect(warningCodes).not.toContain('EVICTION')
  })
})

describe('node-redis with a minimal handshake', () => {
  test('locks for a user who may access only the keys of locks', async () => {
    await createUser('~__halocksmith:{*', '~__halocksmith:report', '&*', '+@all')
    const { locksmith } = await connect('redis 6', 'minimal', redis.port, LOGIN)
    expect((await locksmith.acquire('report')).state).toBe('held')
  })

  test('needs no PING for a user who may select a database', async () => {
    await createUser(...ACL_RULES, '+select')
    const { locksmith } = await connect('redis 6', 'minimal', redis.port, LOGIN)
    await locksmith.acquire('report')
    expect(getDenials(await redis.command('ACL', 'LOG'), LOGIN.username)).not.toContain('ping')
  })
})

describe("an application's own adapter", () => {
  /** Returns an adapter that has only the required members, and `extraMembers`. */
  function createAdapter(port: number, extraMembers: Partial<RedisClient> = {}): RedisClient {
    const client = new BuiltinClient({ options: { socket: { host: redis.host, port } }, label: 'Redis' })
    return {
      library: 'custom',
      wake: 'publish',
      warnings: [],
      get isUp() {
        return client.isUp
      },
      connect: () => client.connect(),
      reconnect: () => client.reconnect(),
      command: (args) => client.command(args),
      subscribe: (channel, listener) => client.subscribe(channel, listener),
      watch: (listener) => client.watch(listener),
      keepProcessAlive: (active) => client.keepProcessAlive(active),
      close: () => client.close(),
      ...extraMembers,
    }
  }

  test('is batched', async () => {
    const relay = await startProxy(redis)
    await waitUntilBatched(makeLocksmith({ client: createAdapter(relay.port) }), relay)
  })

  test('with isShardingProxy is never batched, and sends no script without keys', async () => {
    const relay = await startProxy(redis)
    const otherCalls = relay.onCommand(({ name, args }) => name.startsWith('EVAL') && args[1] !== '1', 'pass')
    const locksmith = makeLocksmith({ client: createAdapter(relay.port, { isShardingProxy: true }) })
    for (const prefix of ['order', 'invoice', 'report']) await acquireAtOnce(locksmith, createNames(prefix))
    expect(otherCalls.hits).toBe(0)
  })
})
