/** C14, for each client library: replies are dropped, repeated, swapped and cut off at random, while the application uses the client too. */

import { setTimeout as delay } from 'node:timers/promises'
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { fence } from '../../../../src/fence/index.js'
import { createLocksmith, type HeldLock, type Locksmith } from '../../../../src/index.js'
import { createRateLimiter } from '../../../../src/rate-limit/index.js'
import { type SharedClient, toSharedClient } from '../../../../src/store/redis/clients/detect.js'
import { createCustomAdapter } from '../../../support/clients/custom-adapter.js'
import {
  CLUSTER_LIBRARIES,
  type ConnectedClient,
  getLibrary,
  LIBRARIES,
  type Library,
  SENTINEL_LIBRARIES,
} from '../../../support/clients/libraries.js'
import { useCluster } from '../../../support/servers/cluster.js'
import { useRedis } from '../../../support/servers/redis.js'
import { APP_KEY, type ProxiedReply, RedisReplyProxy, type ReplyFault } from '../../../support/servers/redis-reply-proxy.js'
import { useReplicaSet } from '../../../support/servers/replicas.js'
import { fuzzParams } from '../../../support/util/fuzz.js'
import { parseSeed, Random } from '../../../support/util/random.mjs'
import { until } from '../../../support/util/until.js'

const { numRuns: ROUND_COUNT, seed: SEED = parseSeed() } = fuzzParams(4)
const APP_COMMANDS_PER_ROUND = 100
const FAULT_PROBABILITY = 0.05
const LONG_MS = 600_000
const LIMIT = { maxCalls: 1, windowMs: LONG_MS }

/** Their replies look like those that halocksmith expects: an applied fenced write, NOSCRIPT, a count and a permanent error. */
const APP_COMMANDS: readonly ((key: string) => string[])[] = [
  (key) => ['EVAL', "return { 1, 'OK' }", '1', key],
  (key) => ['EVALSHA', '0'.repeat(40), '1', key],
  (key) => ['INCR', key],
  (key) => ['EVAL', "return redis.error_reply('WRONGTYPE of the application')", '1', key],
]

interface Deployment {
  readonly proxies: readonly RedisReplyProxy[]
  /** Connects the client under test, through the proxies. */
  connect(): Promise<ConnectedClient>
  /** Returns the `client` option. Default: the client itself. */
  readonly adapt?: (raw: unknown) => object
  /** A client whose replies are right. */
  readonly observer: ConnectedClient
}

/** The life of one client. The fenced keys have the hash tag of the lock `busy`, so that on a Cluster they share its connection. */
class Round {
  readonly violations: string[] = []
  closed: Promise<unknown> | undefined
  private isOver = false
  private callCount = 0
  private readonly counters: string[] = []

  constructor(
    private readonly id: string,
    private readonly random: Random,
    private readonly deployment: Deployment,
    private readonly other: Locksmith,
  ) {}

  async run(): Promise<void> {
    const { raw, dispose } = await this.deployment.connect()
    const { adapt = (client) => client as object } = this.deployment
    const app = toSharedClient(raw)
    const locksmith = createLocksmith({ client: adapt(raw), onWarning() {} })
    const lost = await this.acquireAndLose(locksmith)
    // This one finds its database while the replies are already wrong.
    const latecomer = createLocksmith({ client: adapt(raw), onWarning() {} })

    for (const proxy of this.deployment.proxies) proxy.getFault = (reply) => this.pickFault(reply)
    const appTraffic = this.useAsApplication(app)
    for (const subject of [locksmith, latecomer]) this.startLocking(subject)
    this.startFencing(raw)
    this.repeat('a lost lock was extended', () => this.extendSometimes(lost))
    await appTraffic
    this.isOver = true

    for (const proxy of this.deployment.proxies) proxy.getFault = () => undefined
    await app.close()
    await dispose().catch(() => {})
    // It may wait for a dropped reply until its deadline, so the next round starts meanwhile.
    this.closed = Promise.all([locksmith.close(), latecomer.close()])
    await this.checkCounters()
  }

  private async acquireAndLose(locksmith: Locksmith): Promise<HeldLock> {
    const name = `lost ${this.id}`
    const lock = await locksmith.acquire(name, { ttlMs: LONG_MS })
    // A forced release would notify the holder.
    const key = `__halocksmith:{${name}}`
    await this.deployment.observer.client.command(['DEL', key], key)
    await this.other.acquire(name, { ttlMs: LONG_MS })
    return lock
  }

  private pickFault({ bytes, isShared }: ProxiedReply): ReplyFault | undefined {
    if (!isShared || this.random.next() > FAULT_PROBABILITY) return undefined
    const cut = { cutAt: this.random.intInRange([0, bytes.length - 1]) }
    return this.random.pick<ReplyFault>(['drop', 'drop', 'repeat', 'repeat', 'swap', 'swap', 'swap', cut])
  }

  /** Does not wait for the replies, which may never arrive. */
  private async useAsApplication(app: SharedClient): Promise<void> {
    for (let i = 0; i < APP_COMMANDS_PER_ROUND; i++) {
      const key = `${APP_KEY}{${this.random.pick(['busy', 'a', 'b', 'c'])}}`
      app.command(this.random.pick(APP_COMMANDS)(key), key).catch(() => {})
      await delay(1)
    }
  }

  private startLocking(locksmith: Locksmith): void {
    this.repeat('a busy lock was granted', async () => (await locksmith.tryAcquire('busy')) !== null)
    this.repeat('a free lock was busy', async () => (await locksmith.tryAcquire(this.createName())) === null)
    for (const name of ['job a', 'job b']) {
      this.repeat('once() had a wrong result', async () => (await locksmith.once(name, () => 'repeated')) !== name)
    }
    const limiter = createRateLimiter(locksmith, 'exhausted', LIMIT)
    this.repeat('a rate limit was exceeded', async () => (await limiter.tryUsing(() => {})).ran)
  }

  private startFencing(raw: unknown): void {
    this.repeat('a stale write was reported as applied', () => fence(1, raw).set('stock{busy}', 'stale'))
    this.repeat('a stale script was reported as applied', async () => (await fence(1, raw).eval('return 1', ['stock{busy}'], [])).applied)
    this.repeat('a valid script was reported as stale, or had a wrong result', async () => {
      const counter = `${this.createName()}{busy}`
      this.counters.push(counter)
      const result = await fence(100, raw).eval("redis.call('INCR', KEYS[1]) return KEYS[1]", [counter], [])
      return !result.applied || result.reply !== counter
    })
  }

  /** The first right reply reveals the loss, so the renewal is left until the faults have begun. */
  private async extendSometimes(lock: HeldLock): Promise<boolean> {
    if (this.random.next() > 0.05) return false
    await lock.extend()
    return true
  }

  /** Repeats a call until the round is over. It may reject, or never settle, but must not resolve to true. */
  private repeat(violation: string, isViolated: () => Promise<boolean>): void {
    void (async () => {
      while (!this.isOver) {
        if (await isViolated().catch(() => false)) this.violations.push(violation)
        await delay(1)
      }
    })()
  }

  private async checkCounters(): Promise<void> {
    const [first] = this.counters as [string]
    const counts = (await this.deployment.observer.client.command(['MGET', ...this.counters], first)) as (string | null)[]
    if (counts.some((count) => Number(count) > 1)) this.violations.push('a fenced script ran twice')
  }

  private createName(): string {
    this.callCount += 1
    return `${this.id}.${this.callCount}`
  }
}

async function expectNoViolation(title: string, deployment: Deployment): Promise<void> {
  const { observer } = deployment
  const other = createLocksmith({ client: observer.raw as object })
  onTestFinished(async () => {
    await other.close()
    await observer.client.close()
    await observer.dispose()
  })
  await until(() => observer.client.isUp)
  await other.acquire('busy', { ttlMs: LONG_MS })
  for (const name of ['job a', 'job b']) await other.once(name, { keepMs: LONG_MS }, () => name)
  await createRateLimiter(other, 'exhausted', LIMIT).tryUsing(() => {})
  await fence(100, observer.raw).set('stock{busy}', 'new')

  const random = new Random(SEED + [...title].reduce((sum, char) => sum + char.charCodeAt(0), 0))
  const rounds = Array.from({ length: ROUND_COUNT }, (_, i) => new Round(`${title} ${i}`, random, deployment, other))
  for (const round of rounds) await round.run()
  await Promise.all(rounds.map(({ closed }) => closed))
  expect([...new Set(rounds.flatMap(({ violations }) => violations))], `seed ${SEED}`).toEqual([])
}

// After a cut, the parser of node-redis 4 continues the old reply on the next connection, and can throw from its socket's listener.
const uncaughtErrors: Error[] = []
beforeAll(() => process.setUncaughtExceptionCaptureCallback((error) => uncaughtErrors.push(error as Error)))
afterEach(() => {
  const isFromParser = ({ stack = '' }: Error) => /redis-4.*decoder\.js/.test(stack)
  expect(uncaughtErrors.splice(0).filter((error) => !isFromParser(error))).toEqual([])
})
afterAll(() => process.setUncaughtExceptionCaptureCallback(null))

const isExternal = ({ clientId }: Library<never>): boolean => clientId !== undefined

describe('on one server', () => {
  const redis = useRedis()

  async function deploy(connect: (port: number) => Promise<ConnectedClient>): Promise<Deployment> {
    const proxy = await RedisReplyProxy.start(redis)
    return { proxies: [proxy], connect: () => connect(proxy.port), observer: await getLibrary(LIBRARIES, 'redis 6').connect(redis.port) }
  }

  test.for(LIBRARIES.filter(isExternal))('$name', async (library, { skip }) => {
    skip(library.skip !== undefined, `not applicable: ${library.skip}`)
    await expectNoViolation(library.name, await deploy(library.connect))
  })

  test("an application's own adapter, with only the required members", async () => {
    await expectNoViolation('adapter', { ...(await deploy(getLibrary(LIBRARIES, 'redis 6').connect)), adapt: createCustomAdapter })
  })
})

describe('with Sentinel', () => {
  const replicas = useReplicaSet({ replicas: 1, sentinels: 3, shared: true })

  test.for(SENTINEL_LIBRARIES)('$name', async (library) => {
    const primary = await replicas.set.primary()
    await primary.command('FLUSHALL')
    const proxy = await RedisReplyProxy.start(primary)
    const name = `proxy-${proxy.port}`
    const sentinel = replicas.set.sentinels[0]!
    await sentinel.command('SENTINEL', 'MONITOR', name, '127.0.0.1', proxy.port, 1)
    onTestFinished(async () => void (await sentinel.command('SENTINEL', 'REMOVE', name)))
    await until(async () => (await sentinel.command('SENTINEL', 'MASTER', name)).includes('master'))

    const proxied = { name, sentinels: [sentinel] } as typeof replicas.set
    const observer = await getLibrary(LIBRARIES, 'redis 6').connect(primary.port)
    await expectNoViolation(library.name, { proxies: [proxy], connect: () => library.connect(proxied), observer })
  })
})

describe('on a Cluster', () => {
  const cluster = useCluster({ replicas: 0, shared: true })

  let proxies: RedisReplyProxy[] = []
  afterAll(() => proxies.forEach((proxy) => proxy.close()))

  test.for(CLUSTER_LIBRARIES)('$name', async (library) => {
    // Announcing takes seconds, so the tests share the proxies.
    if (proxies.length === 0) proxies = await Promise.all(cluster.servers.nodes.map((node) => RedisReplyProxy.listen(node)))
    await cluster.announce(proxies.map(({ port }) => port))
    for (const primary of await cluster.primaries()) await primary.flush()

    const seeds = proxies.map(({ port }) => ({ host: '127.0.0.1', port }))
    // It sends no command of the application, so the proxies leave its replies alone.
    const observer = await getLibrary(CLUSTER_LIBRARIES, 'redis 6').connect(seeds)
    await expectNoViolation(library.name, { proxies, connect: () => library.connect(seeds), observer })
  })
})
