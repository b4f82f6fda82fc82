/** The fixture of the fault tests: a proxy in front of a server for each test, and locksmiths that can be disconnected and inspected. */

import { createRequire } from 'node:module'
import { afterAll, beforeAll, inject, type TestContext, vi } from 'vitest'
import { type RedisServer, type StartOptions, startRedis } from '../../../scripts/servers/redis-server.mjs'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import type { LocksmithOptions } from '../../../src/options/locksmith.js'
import { Keyspace } from '../../../src/store/redis/protocol/keys.js'
import { getSessionId } from '../../../src/util/claim-id.js'
import type { RawClient } from '../clients/libraries.js'
import { withModeOptions } from '../mode.mjs'
import { withReservedPort } from '../servers/ports.js'
import { type ProxiedCommand, RedisProxy } from '../servers/proxy.js'
import { isExpectedResidue, TestRedis } from '../servers/redis.js'
import { type ResourceTracker, trackResources } from '../util/leaks.js'
import { settles } from '../util/settles.js'
import { eventually, until } from '../util/until.js'
import { LockEventLog } from './event-log.js'

export * from './event-log.js'

/** The client that a locksmith connects with. */
export type ClientKind = 'our own connection' | 'ioredis 6' | 'redis 6'
export const CLIENT_KINDS: readonly ClientKind[] = ['our own connection', 'ioredis 6', 'redis 6']

/** Server arguments that persist each write before the reply, so that killing the server loses no data. */
export const PERSISTENCE_ARGS: readonly string[] = ['--appendonly', 'yes', '--appendfsync', 'always']

const require = createRequire(import.meta.url)
/** Matches the stack traces of timers and sockets that must be closed after the last test. */
const LIBRARY_ORIGIN = /\/src\/(?!testing)|node_modules\/(?:@redis|ioredis)/
const MAX_CONCURRENCY = 8
/** Longer than the default because many concurrent tests poll their servers. */
const POLL_MS = 20
let fixtureCount = 0

/** Options of a dedicated server. A test needs one if it kills the server or changes state outside its key prefix. */
export type DedicatedServerOptions = Omit<StartOptions, 'redis'>
export type OpenFaultFixture = (context: TestContext, dedicatedServer?: DedicatedServerOptions) => Promise<FaultFixture>

/**
 * Returns a function that opens a fixture on a shared or a dedicated server, also from concurrent tests. After the last test, asserts
 * that the library leaked no timer or connection, and that only the library emitted warnings.
 */
export function useFaultFixtures(): OpenFaultFixture {
  // The tests are idle most of the time.
  vi.setConfig({ maxConcurrency: MAX_CONCURRENCY })
  const foreignWarnings: string[] = []
  const onWarning = (warning: Error): void => void (warning.name === 'HalocksmithWarning' || foreignWarnings.push(String(warning.stack)))
  let resources: ResourceTracker
  let shared: Promise<RedisServer> | undefined
  beforeAll(() => {
    // Preload the client libraries: loading blocks the event loop for a second or more, which would use up the first tests' leases.
    for (const via of CLIENT_KINDS.slice(1)) createClient(via, 0, { lazyConnect: true })
    resources = trackResources()
    process.on('warning', onWarning)
  })
  afterAll(async () => {
    await (await shared)?.stop()
    const checkForLeaks = () => {
      const leaked = ['Timeout', 'Immediate', 'TCPWRAP', 'PIPEWRAP']
        .flatMap((kind) => resources.origins(kind))
        .filter((stack) => LIBRARY_ORIGIN.test(stack))
      if (leaked.length > 0) throw new Error(`leaked resources: ${leaked.join('\n\n')}`)
    }
    // While a server is loading, ioredis sets a timer of up to 10 s that it does not clear on disconnect.
    await eventually(checkForLeaks, { timeoutMs: 15_000 })
    resources.stop()
    process.removeListener('warning', onWarning)
    if (foreignWarnings.length > 0) throw new Error(`unexpected warnings: ${foreignWarnings.join('\n')}`)
  })
  return async (context, dedicatedServer) => {
    const redis = inject('redisProgram')
    if (redis.path === null) return context.skip(redis.reason)
    const fixture = new FaultFixture(dedicatedServer)
    // Close everything. Check that the server is clean only if the test has not already failed.
    context.onTestFinished(() => fixture.close(context.task.result?.state !== 'fail'))
    if (dedicatedServer === undefined) shared ??= startServer({ redis })
    await fixture.open(
      await (dedicatedServer === undefined ? (shared as Promise<RedisServer>) : startServer({ ...dedicatedServer, redis })),
    )
    return fixture
  }
}

export interface FixtureLocksmithOptions extends LocksmithOptions {
  /** Default: the built-in client. */
  via?: ClientKind
  /** Connects to the server directly, without the proxy. */
  direct?: boolean
  /** Whether to wait until an external client is connected. Default: true. */
  waits?: boolean
}

interface ClientOptions {
  direct?: boolean
  waits?: boolean
  /** Other options are passed to the client library. */
  [option: string]: unknown
}

export class FaultFixture {
  /** A lock name that is unique in this process, so that events can be attributed to this fixture. */
  readonly name = `lock ${++fixtureCount}`
  /** The fixture's keys on the server. */
  readonly keys = new Keyspace(`lab${fixtureCount}:`)
  readonly redis: TestRedis
  /** The events published for the lock {@link name}. */
  readonly events = new LockEventLog(this.name)
  #proxy: RedisProxy | undefined
  readonly #closers: (() => Promise<unknown>)[] = []

  constructor(private readonly dedicatedServer: DedicatedServerOptions | undefined) {
    this.redis = new TestRedis(dedicatedServer?.password)
  }

  get server() {
    return this.redis.server
  }

  get proxy(): RedisProxy {
    if (!this.#proxy) throw new Error('the fixture is not open')
    return this.#proxy
  }

  async open(server: RedisServer): Promise<void> {
    this.redis.server = server
    this.#proxy = await withReservedPort(async (port) => {
      const proxy = new RedisProxy(server, port)
      await proxy.accept()
      return proxy
    })
  }

  /** Creates a locksmith that is closed when the test ends. It uses an external client if `via` or `client` selects one. */
  async createLocksmith({
    via = 'our own connection',
    direct = false,
    waits,
    ...options
  }: FixtureLocksmithOptions = {}): Promise<Locksmith> {
    const source = options.client ?? (via === 'our own connection' ? undefined : await this.createClient(via, { direct, waits }))
    const { port } = direct ? this.server : this.proxy
    const connection =
      source === undefined ? (options.url === undefined && options.nodes === undefined ? { nodes: [port] } : {}) : { client: source }
    const locksmith = createLocksmith(withModeOptions({ prefix: this.keys.prefix, ...connection, ...options }))
    this.#closers.unshift(() => locksmith.close())
    return locksmith
  }

  /** Creates an external client, connected unless `waits` is false. It is closed when the test ends, after all locksmiths. */
  async createClient(
    via: Exclude<ClientKind, 'our own connection'>,
    { direct = false, waits = true, ...options }: ClientOptions = {},
  ): Promise<RawClient> {
    const { port } = direct ? this.server : this.proxy
    const client = createClient(via, port, options)
    this.#closers.push(async () => (via === 'ioredis 6' ? client.disconnect() : client.isOpen && client.destroy()))
    const connected = via === 'redis 6' ? client.connect() : new Promise((resolve) => client.once('ready', resolve))
    if (waits) await connected
    // The promise rejects if the test closes the client before it connects.
    else connected.catch(() => {})
    return client
  }

  /** Loads the script, connects and subscribes, so that the next operation takes exactly one request. */
  async warmUp(...locksmiths: Locksmith[]): Promise<void> {
    const name = `warm ${this.name}`
    for (const locksmith of locksmiths) {
      const lock = await locksmith.acquire(name)
      const [id] = (await this.holders(name)) as [string]
      const inbox = this.keys.inboxChannel(getSessionId(id))
      const isSubscribed = async () => (await this.redis.command('PUBSUB', 'NUMSUB', inbox))[1] === 1
      await until(isSubscribed, { description: 'the locksmith subscribes', intervalMs: POLL_MS })
      await lock.release()
      // The subscribe confirmation arrives on a different connection than command replies, possibly just after the reply to the release.
      await locksmith.using(name, () => {})
    }
  }

  /** Returns the lock's state hash from the server; empty if it does not exist. */
  async state(name = this.name): Promise<Record<string, string>> {
    const flat: string[] = await this.redis.command('HGETALL', this.keys.stateKey(name))
    return Object.fromEntries(flat.flatMap((field, i) => (i % 2 === 0 ? [[field, flat[i + 1] as string]] : [])))
  }

  /** Returns the claim ids of the lock's holders. */
  async holders(name = this.name): Promise<string[]> {
    return Object.entries(await this.state(name)).flatMap(([field, record]) =>
      /\..*/.test(field) && !record.startsWith('w') ? [field] : [],
    )
  }

  /** Returns the claim ids of the lock's waiters, in queue order. */
  async waiters(name = this.name): Promise<string[]> {
    const members: string[] = await this.redis.command('ZRANGE', `${this.keys.stateKey(name)}:queue`, 0, -1)
    return members.map((member) => member.slice(member.indexOf(' ') + 1))
  }

  /** Returns all keys with this fixture's prefix. */
  async allKeys(): Promise<string[]> {
    return (await this.redis.keys()).filter((key) => key.startsWith(this.keys.prefix))
  }

  /** Resolves as soon as `assertion` does not throw. */
  eventually(assertion: () => Promise<unknown>, timeoutMs = 10_000): Promise<unknown> {
    return eventually(assertion, { timeoutMs, intervalMs: POLL_MS })
  }

  waitForWaiters(count: number, timeoutMs = 10_000): Promise<unknown> {
    return until(async () => (await this.waiters()).length === count, { description: `${count} waiters`, timeoutMs, intervalMs: POLL_MS })
  }

  /** Resolves when the server has subscribers on exactly `count` inbox channels. */
  waitForSubscribers(count: number, timeoutMs = 10_000): Promise<unknown> {
    const inboxes = (): Promise<string[]> => this.redis.command('PUBSUB', 'CHANNELS', `${this.keys.inboxPrefix}*`)
    return until(async () => (await inboxes()).length === count, { description: `${count} inboxes`, timeoutMs, intervalMs: POLL_MS })
  }

  /**
   * Asserts that every lock that was used can be acquired, so that no grant is orphaned, and that only last tokens and expiring
   * tombstones remain.
   */
  async expectClean(withinMs = 10_000): Promise<void> {
    // Only an orphaned grant should make it wait, and not a loss that the test has caused.
    const checker = createLocksmith({ url: this.server.url, prefix: this.keys.prefix, graceMs: 0 })
    try {
      for (const name of (await this.redis.keys()).flatMap((key) => this.keys.parseStateKey(key) ?? [])) {
        await (await checker.acquire(name, { waitMs: withinMs })).release()
      }
    } finally {
      await checker.close()
    }
    await this.redis.expectEmpty(this.keys.prefix, isExpectedResidue)
  }

  /** Returns a matcher for script calls that contain this operation on the lock: `A` acquire, `R` renew, `L` release. */
  matchOperation(letter: 'A' | 'R' | 'L' | 'H', name = this.name): (command: ProxiedCommand) => boolean {
    const key = this.keys.stateKey(name)
    return ({ name: command, args }) => {
      if (command !== 'EVALSHA' && command !== 'EVAL') return false
      const count = Number(args[1])
      return args.slice(2, 2 + count).some((arg, i) => arg === key && args[2 + count + i]?.startsWith(`${letter} `))
    }
  }

  /** Closes everything that was opened. If `check` is true, also asserts that the server is clean. */
  async close(check: boolean): Promise<void> {
    this.events.close()
    if (!this.#proxy) return
    try {
      await this.#proxy.clearFaults()
      if (this.dedicatedServer) this.server.resume()
      if (!this.server.alive) await this.server.start()
      for (const close of this.#closers) await settles(close())
      if (check) await this.expectClean()
    } finally {
      this.#proxy.close()
      this.redis.disconnect()
      if (this.dedicatedServer) await this.server.stop()
    }
  }
}

const startServer = (options: StartOptions): Promise<RedisServer> => withReservedPort((port) => startRedis({ ...options, port }))

function createClient(via: ClientKind, port: number, options: object): RawClient {
  const client =
    via === 'ioredis 6'
      ? // The default retry delay keeps growing, until it exceeds a lease that the test needs to keep.
        new (require('ioredis-6').Redis)({ port, retryStrategy: (attempts: number) => Math.min(attempts * 50, 2_000), ...options })
      : require('redis-6').createClient({ ...options, socket: { port, ...(options as { socket?: object }).socket } })
  // Without an error listener, a lost connection crashes the process.
  client.on('error', () => {})
  return client
}
