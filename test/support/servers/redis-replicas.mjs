// @ts-check
/**
 * Starts a primary with its replicas, and sentinels that watch over them where they are asked for: for tests of what happens when one of
 * them goes. As with `redis-server.mjs`, nothing outlives the process that started it.
 */
import { randomBytes } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import { BareRedis } from '../../../scripts/bare-redis.mjs'
import { poll } from '../../../scripts/poll.mjs'
import { freePort, startRedis } from '../../../scripts/redis-server.mjs'

/** @typedef {import('../../../scripts/redis-server.mjs').RedisServer} RedisServer */

/**
 * @typedef {object} ReplicaSetOptions
 * @property {number} [replicas] how many beside the primary; default 2
 * @property {number} [sentinels] default 0; three can lose one
 * @property {number} [downAfterMs] how long a server may be silent before a sentinel counts it as down; default 500
 * @property {string} [password] of primary and replicas
 * @property {string} [sentinelPassword] of the sentinels
 * @property {readonly string[]} [args] settings of primary and replicas
 * @property {import('../../../scripts/find-redis.mjs').FoundServer} [redis] the program; default: what `findRedisServer()` finds
 */

const HOST = '127.0.0.1'
/** Twice this time passes before sentinels fail over again by themselves. */
const FAILOVER_TIMEOUT_MS = 2_000
const SENTINEL_ATTEMPTS = 5
/** How much of the log of a server that ended is shown. */
const LOG_LENGTH = 4_000

/**
 * Starts the servers, and resolves when every replica is linked and every sentinel knows all others and all replicas.
 *
 * @param {ReplicaSetOptions} [options]
 */
export async function startReplicaSet(options = {}) {
  const set = new ReplicaSet({ replicas: 2, sentinels: 0, downAfterMs: 500, ...options })
  try {
    await set.start()
    return set
  } catch (error) {
    await set.stop()
    throw error
  }
}

/** What {@link startReplicaSet} makes. Servers are killed, paused and started again one by one: each is a `RedisServer`. */
export class ReplicaSet {
  /** Primary and replicas, whoever is which at the moment; at first the primary is the first. @type {RedisServer[]} */
  nodes = []
  /** @type {RedisServer[]} */
  sentinels = []
  /** What the sentinels call the primary. */
  name = 'mymaster'
  #options

  /** @param {ReplicaSetOptions & { replicas: number, sentinels: number }} options */
  constructor(options) {
    this.#options = options
  }

  /** `host:port` of each, as a list of nodes is given. */
  get addresses() {
    return this.nodes.map(({ host, port }) => `${host}:${port}`)
  }

  get sentinelAddresses() {
    return this.sentinels.map(({ host, port }) => `${host}:${port}`)
  }

  async start() {
    const { replicas, password, args = [], redis } = this.#options
    const auth = password === undefined ? [] : ['--masterauth', password]
    const nodeOptions = { redis, password, args: [...auth, ...args] }
    this.nodes.push(await startRedis(nodeOptions))
    const [primary] = /** @type {[RedisServer]} */ (this.nodes)
    for (let i = 0; i < replicas; i++) this.nodes.push(await startRedis(nodeOptions))
    // By command rather than by setting: what it is told later must outlast nothing but its process.
    await Promise.all(this.nodes.slice(1).map((node) => node.command('REPLICAOF', HOST, primary.port)))
    await this.whenLinked()
    await this.#startSentinels(primary)
  }

  async stop() {
    await Promise.all([...this.sentinels, ...this.nodes].map((server) => server.stop()))
  }

  /**
   * The server that is the primary now, as most see it: the one that answers as such and that most replicas name.
   *
   * @returns {Promise<RedisServer>}
   */
  async primary() {
    const roles = await Promise.all(this.nodes.map(roleOf))
    const named = roles.map((role) => (role?.[0] === 'slave' ? Number(role[2]) : 0))
    const votes = (/** @type {RedisServer} */ node) => named.filter((port) => port === node.port).length
    const primaries = this.nodes.filter((_, i) => roles[i]?.[0] === 'master').sort((a, b) => votes(b) - votes(a))
    if (primaries[0] === undefined) throw new Error('none of the servers is a primary')
    return primaries[0]
  }

  /** Those that answer as replicas now. */
  async replicas() {
    const roles = await Promise.all(this.nodes.map(roleOf))
    return this.nodes.filter((_, i) => roles[i]?.[0] === 'slave')
  }

  /**
   * Has the sentinels make a replica the primary, as an operator does, and resolves to the new primary as soon as it is one. The old one
   * stays writable for about ten seconds beside it.
   */
  async failover() {
    const before = await this.whenPrimary()
    // Refused while a replica is late, or because they have begun by themselves.
    await poll('a failover begins', async () => {
      const refusal = await this.#sentinelCommand('FAILOVER', this.name).then(() => '', String)
      if (refusal !== '' && !refusal.includes('INPROG')) throw new Error(refusal)
      return true
    })
    return this.whenPromoted(before)
  }

  /**
   * Resolves to the new primary as soon as another server than this one is one.
   *
   * @param {RedisServer} before
   * @returns {Promise<RedisServer>}
   */
  async whenPromoted(before) {
    return poll('another primary', async () => {
      const roles = await Promise.all(this.nodes.map(roleOf))
      return this.nodes.find((node, i) => node !== before && roles[i]?.[0] === 'master')
    })
  }

  /**
   * Makes a server the primary, as an operator does where there are no sentinels: it, and those of the others that answer.
   *
   * @param {RedisServer} next
   * @param {{ leaveAlone?: readonly RedisServer[] }} [options] `leaveAlone`: these are not told
   */
  async promote(next, { leaveAlone = [] } = {}) {
    await next.command('REPLICAOF', 'NO', 'ONE')
    const others = this.nodes.filter((node) => node !== next && node.alive && !leaveAlone.includes(node))
    await Promise.all(others.map((node) => node.command('REPLICAOF', HOST, next.port).catch(() => {})))
  }

  /** Resolves when there is one primary, and all other servers that run replicate from it. */
  async whenLinked() {
    await this.#whenConnected()
    const primary = await this.whenPrimary()
    // After a full synchronization, replicas say that they are connected up to a second before they are sent anything.
    const client = await BareRedis.connect({ port: primary.port, password: this.#options.password })
    try {
      const replicas = this.nodes.filter(({ alive }) => alive).length - 1
      await poll('replicas have what the primary has', async () => {
        await client.command('PUBLISH', 'harness', '')
        return (await client.command('WAIT', replicas, 1_000)) >= replicas
      })
    } finally {
      client.close()
    }
  }

  /** The primary, as soon as it answers: on a slow machine all may be late at once. */
  async whenPrimary() {
    return poll('a primary', () => this.primary())
  }

  async #whenConnected() {
    await poll('all replicas are linked', async () => {
      const [primary, roles] = [await this.primary(), await Promise.all(this.nodes.map(roleOf))]
      return this.nodes.every((node, i) => {
        if (!node.alive || node === primary) return true
        const [kind, , port, link] = roles[i] ?? []
        return kind === 'slave' && Number(port) === primary.port && link === 'connected'
      })
    })
  }

  /** Resolves when all sentinels agree on who is primary, know each other and all replicas, and see nothing down. */
  async whenWatched() {
    await poll('the sentinels agree', () => this.#isWatched())
  }

  async #isWatched() {
    const primary = await this.primary()
    const views = await Promise.all(this.sentinels.map((sentinel) => this.#view(sentinel)))
    return views.every(({ master, replicas }) => {
      const others = this.sentinels.length - 1
      const isWhole =
        replicas.length === this.nodes.length - 1 && replicas.every((one) => one.flags === 'slave' && one['master-link-status'] === 'ok')
      return (
        Number(master.port) === primary.port && master.flags === 'master' && Number(master['num-other-sentinels']) === others && isWhole
      )
    })
  }

  /** After whatever a test did: everything runs, has one primary, is linked, watched and empty. Sentinels may have other ports then. */
  async heal() {
    for (const server of [...this.nodes, ...this.sentinels]) server.resume()
    // They would go on with what they had begun, and leave a former primary alone for ten seconds.
    await Promise.all(this.sentinels.splice(0).map((sentinel) => sentinel.stop()))
    for (const node of this.nodes) if (!node.alive) await node.start()
    const primary = await this.primary().catch(() => /** @type {RedisServer} */ (this.nodes[0]))
    await this.promote(primary)
    await this.whenLinked()
    await this.#startSentinels(primary)
    await primary.command('FLUSHALL')
  }

  /** @param {RedisServer} primary @returns {Promise<void>} */
  async #startSentinels(primary, attempt = 1) {
    const { sentinels, downAfterMs, password, sentinelPassword, redis } = this.#options
    const { name } = this
    if (sentinels === 0) return
    const quorum = Math.floor(sentinels / 2) + 1
    /** @type {{ port: number, id: string }[]} */
    const all = []
    for (let i = 0; i < sentinels; i++) all.push({ port: await freePort(), id: randomBytes(20).toString('hex') })
    const started = all.map(({ port, id }) => {
      // What they would find out by themselves, in seconds, is told to them.
      const others = all
        .filter((other) => other.id !== id)
        .map((other) => `sentinel known-sentinel ${name} ${HOST} ${other.port} ${other.id}`)
      const replicas = this.nodes.filter((node) => node !== primary).map((node) => `sentinel known-replica ${name} ${HOST} ${node.port}`)
      const config = [
        `sentinel myid ${id}`,
        `sentinel monitor ${name} ${HOST} ${primary.port} ${quorum}`,
        `sentinel down-after-milliseconds ${name} ${downAfterMs}`,
        `sentinel failover-timeout ${name} ${FAILOVER_TIMEOUT_MS}`,
        `sentinel parallel-syncs ${name} ${this.nodes.length}`,
        ...(password === undefined ? [] : [`sentinel auth-pass ${name} ${password}`]),
        ...(sentinelPassword === undefined ? [] : [`sentinel sentinel-pass ${sentinelPassword}`]),
        ...others,
        ...replicas,
        '',
      ].join('\n')
      return startRedis({ port, redis, config, password: sentinelPassword, args: ['--sentinel'] })
    })
    const settled = await Promise.allSettled(started)
    for (const one of settled) if (one.status === 'fulfilled') this.sentinels.push(one.value)
    const failed = settled.find((one) => one.status === 'rejected')
    if (failed !== undefined) {
      // They must know each other's ports before they have them: somebody else may have been faster.
      if (failed.reason.code !== 'EADDRINUSE' || attempt === SENTINEL_ATTEMPTS) throw failed.reason
      await Promise.all(this.sentinels.splice(0).map((sentinel) => sentinel.stop()))
      return this.#startSentinels(primary, attempt + 1)
    }
    await Promise.all(this.sentinels.map(hurry))
    const findEnded = () => this.sentinels.find(({ alive }) => !alive)
    await poll('the sentinels agree', async () => findEnded() !== undefined || this.#isWatched())
    const ended = findEnded()
    if (ended === undefined) return
    // Seen once in a hundred runs of all tests, and not why: its log is kept for whoever sees it again.
    const problem = `the sentinel on port ${ended.port} ended by itself; its log: ${ended.log().slice(-LOG_LENGTH)}`
    if (attempt === SENTINEL_ATTEMPTS) throw new Error(problem)
    console.warn(problem)
    await Promise.all(this.sentinels.splice(0).map((sentinel) => sentinel.stop()))
    return this.#startSentinels(primary, attempt + 1)
  }

  /**
   * @param {RedisServer} sentinel
   * @returns {Promise<{ master: Record<string, string>, replicas: Record<string, string>[] }>}
   */
  async #view(sentinel) {
    const [master, replicas] = await Promise.all([
      sentinel.command('SENTINEL', 'MASTER', this.name),
      sentinel.command('SENTINEL', 'REPLICAS', this.name),
    ])
    return { master: fields(master), replicas: replicas.map(fields) }
  }

  /** Of the first sentinel that runs. @param {...string} args */
  async #sentinelCommand(...args) {
    const sentinel = this.sentinels.find(({ alive }) => alive)
    if (sentinel === undefined) throw new Error('there is no sentinel to ask')
    return sentinel.command('SENTINEL', ...args)
  }
}

/**
 * Has a sentinel look at servers twice a second in place of every ten, and after it stood still for two seconds do nothing for one in place of
 * thirty. It forgets that with its process; older ones than 7.0 can't be told. How long a former primary is left alone does not depend on it.
 *
 * @param {RedisServer} sentinel
 */
export async function hurry(sentinel) {
  await sentinel.command('SENTINEL', 'DEBUG', 'INFO-PERIOD', 500, 'TILT-PERIOD', 1_000).catch(() => {})
}

/** What a server says of itself; undefined when it does not answer soon. @param {RedisServer} server */
async function roleOf(server) {
  if (!server.alive) return undefined
  const giveUp = new AbortController()
  const { signal } = giveUp
  // Where this process stood still, the answer may be there and not read yet.
  const late = delay(500, undefined, { signal })
    .then(() => delay(20, undefined, { signal }))
    .catch(() => undefined)
  const role = await Promise.race([server.command('ROLE').catch(() => undefined), late])
  giveUp.abort()
  return role
}

/** @param {string[]} flat name then value */
function fields(flat) {
  /** @type {Record<string, string>} */
  const map = {}
  for (let i = 0; i < flat.length; i += 2) map[/** @type {string} */ (flat[i])] = /** @type {string} */ (flat[i + 1])
  return map
}
