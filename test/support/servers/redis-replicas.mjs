// @ts-check
/**
 * Starts a primary with replicas and optional sentinels, for failover tests. As with `redis-server.mjs`, no server outlives the process
 * that started it.
 */
import { randomBytes } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import { BareRedis } from '../../../scripts/servers/bare-redis.mjs'
import { poll } from '../../../scripts/servers/poll.mjs'
import { freePort, startRedis } from '../../../scripts/servers/redis-server.mjs'

/** @typedef {import('../../../scripts/servers/redis-server.mjs').RedisServer} RedisServer */

/**
 * @typedef {object} ReplicaSetOptions
 * @property {number} [replicas] default 2
 * @property {number} [sentinels] default 0; three tolerate the loss of one
 * @property {number} [downAfterMs] how long a server may be unresponsive before a sentinel considers it down; default 500
 * @property {string} [password] for the primary and the replicas
 * @property {string} [sentinelPassword] for the sentinels
 * @property {readonly string[]} [args] command-line arguments for the primary and the replicas
 * @property {import('../../../scripts/servers/find-redis.mjs').FoundServer} [redis] the executable; default: the result of `findRedisServer()`
 */

const HOST = '127.0.0.1'
/** Sentinels wait for twice this time before they start another automatic failover. */
const FAILOVER_TIMEOUT_MS = 2_000
const SENTINEL_ATTEMPTS = 5
/** Number of log characters to show for a server that exited. */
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

/** Created by {@link startReplicaSet}. Each server is a `RedisServer`, which can be killed, paused and restarted individually. */
export class ReplicaSet {
  /** The primary and the replicas. Roles can change; the first node is the initial primary. @type {RedisServer[]} */
  nodes = []
  /** @type {RedisServer[]} */
  sentinels = []
  /** The master name that the sentinels monitor. */
  name = 'mymaster'
  #options

  /** @param {ReplicaSetOptions & { replicas: number, sentinels: number }} options */
  constructor(options) {
    this.#options = options
  }

  /** The `host:port` of each node, as the `nodes` option expects. */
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
    // Use a command, not an argument, so that a restarted node does not return to its original role.
    await Promise.all(this.nodes.slice(1).map((node) => node.command('REPLICAOF', HOST, primary.port)))
    await this.whenLinked()
    await this.#startSentinels(primary)
  }

  async stop() {
    await Promise.all([...this.sentinels, ...this.nodes].map((server) => server.stop()))
  }

  /**
   * Returns the current primary: of the servers that report that role, the one that most replicas follow.
   *
   * @returns {Promise<RedisServer>}
   */
  async primary() {
    const roles = await Promise.all(this.nodes.map(getRole))
    const followedPorts = roles.map((role) => (role?.[0] === 'slave' ? Number(role[2]) : 0))
    const votes = (/** @type {RedisServer} */ node) => followedPorts.filter((port) => port === node.port).length
    const primaries = this.nodes.filter((_, i) => roles[i]?.[0] === 'master').sort((a, b) => votes(b) - votes(a))
    if (primaries[0] === undefined) throw new Error('none of the servers is a primary')
    return primaries[0]
  }

  /** Returns the servers that currently report the replica role. */
  async replicas() {
    const roles = await Promise.all(this.nodes.map(getRole))
    return this.nodes.filter((_, i) => roles[i]?.[0] === 'slave')
  }

  /**
   * Requests a manual failover from the sentinels, and resolves to the new primary as soon as it is promoted. The old primary stays
   * writable for about ten more seconds.
   */
  async failover() {
    const before = await this.whenPrimary()
    // The command is rejected while a replica lags, or if the sentinels have already started a failover.
    await poll('a failover begins', async () => {
      const errorMessage = await this.#sentinelCommand('FAILOVER', this.name).then(() => '', String)
      if (errorMessage !== '' && !errorMessage.includes('INPROG')) throw new Error(errorMessage)
      return true
    })
    return this.whenPromoted(before)
  }

  /**
   * Resolves to the new primary as soon as a server other than `before` has that role.
   *
   * @param {RedisServer} before
   * @returns {Promise<RedisServer>}
   */
  async whenPromoted(before) {
    return poll('another primary', async () => {
      const roles = await Promise.all(this.nodes.map(getRole))
      return this.nodes.find((node, i) => node !== before && roles[i]?.[0] === 'master')
    })
  }

  /**
   * Promotes a server manually, as an operator does without sentinels, and makes the other reachable servers its replicas.
   *
   * @param {RedisServer} next
   * @param {{ leaveAlone?: readonly RedisServer[] }} [options] `leaveAlone`: servers that are not reconfigured
   */
  async promote(next, { leaveAlone = [] } = {}) {
    await next.command('REPLICAOF', 'NO', 'ONE')
    const others = this.nodes.filter((node) => node !== next && node.alive && !leaveAlone.includes(node))
    await Promise.all(others.map((node) => node.command('REPLICAOF', HOST, next.port).catch(() => {})))
  }

  /** Resolves when there is one primary, and all other running servers replicate from it. */
  async whenLinked() {
    await this.#whenConnected()
    const primary = await this.whenPrimary()
    // After a full synchronization, replicas report that they are connected up to a second before they receive any data.
    const client = await BareRedis.connect({ port: primary.port, password: this.#options.password })
    try {
      const replicas = this.nodes.filter(({ alive }) => alive).length - 1
      await poll('the replicas have caught up', async () => {
        await client.command('PUBLISH', 'harness', '')
        return (await client.command('WAIT', replicas, 1_000)) >= replicas
      })
    } finally {
      client.close()
    }
  }

  /** Resolves to the primary as soon as it responds. On a slow machine, all servers may time out at once. */
  async whenPrimary() {
    return poll('a primary', () => this.primary())
  }

  async #whenConnected() {
    await poll('all replicas are linked', async () => {
      const [primary, roles] = [await this.primary(), await Promise.all(this.nodes.map(getRole))]
      return this.nodes.every((node, i) => {
        if (!node.alive || node === primary) return true
        const [kind, , port, link] = roles[i] ?? []
        return kind === 'slave' && Number(port) === primary.port && link === 'connected'
      })
    })
  }

  /** Resolves when all sentinels agree on the primary, know each other and all replicas, and consider no server down. */
  async whenMonitored() {
    await poll('the sentinels agree', () => this.#isMonitored())
  }

  async #isMonitored() {
    const primary = await this.primary()
    const views = await Promise.all(this.sentinels.map((sentinel) => this.#view(sentinel)))
    return views.every(({ master, replicas }) => {
      const others = this.sentinels.length - 1
      const areReplicasHealthy =
        replicas.length === this.nodes.length - 1 &&
        replicas.every((replica) => replica.flags === 'slave' && replica['master-link-status'] === 'ok')
      return (
        Number(master.port) === primary.port &&
        master.flags === 'master' &&
        Number(master['num-other-sentinels']) === others &&
        areReplicasHealthy
      )
    })
  }

  /** Resets the set after a test: all servers running, linked to one primary, monitored and empty. The sentinels may get new ports. */
  async heal() {
    for (const server of [...this.nodes, ...this.sentinels]) server.resume()
    // Replace the sentinels: they would continue a failover in progress, and wait ten seconds before reconfiguring a former primary.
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
    const identities = []
    for (let i = 0; i < sentinels; i++) identities.push({ port: await freePort(), id: randomBytes(20).toString('hex') })
    const started = identities.map(({ port, id }) => {
      // Preconfigure what the sentinels would take seconds to discover.
      const others = identities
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
    for (const result of settled) if (result.status === 'fulfilled') this.sentinels.push(result.value)
    const failed = settled.find((result) => result.status === 'rejected')
    if (failed !== undefined) {
      // The ports must be chosen before they are bound, so another process may have taken one.
      if (failed.reason.code !== 'EADDRINUSE' || attempt === SENTINEL_ATTEMPTS) throw failed.reason
      await Promise.all(this.sentinels.splice(0).map((sentinel) => sentinel.stop()))
      return this.#startSentinels(primary, attempt + 1)
    }
    await Promise.all(this.sentinels.map(speedUpSentinel))
    const findExited = () => this.sentinels.find(({ alive }) => !alive)
    await poll('the sentinels agree', async () => findExited() !== undefined || this.#isMonitored())
    const exited = findExited()
    if (exited === undefined) return
    // Seen once in a hundred runs of the whole suite, with no known cause. Include the log for the next occurrence.
    const message = `the sentinel on port ${exited.port} exited unexpectedly; its log: ${exited.log().slice(-LOG_LENGTH)}`
    if (attempt === SENTINEL_ATTEMPTS) throw new Error(message)
    console.warn(message)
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
    return { master: toRecord(master), replicas: replicas.map(toRecord) }
  }

  /** Sends a command to the first running sentinel. @param {...string} args */
  async #sentinelCommand(...args) {
    const sentinel = this.sentinels.find(({ alive }) => alive)
    if (sentinel === undefined) throw new Error('no sentinel is running')
    return sentinel.command('SENTINEL', ...args)
  }
}

/**
 * Shortens a sentinel's INFO period from 10 s to 500 ms, and its TILT period, which follows a 2 s stall, from 30 s to 1 s. The settings do
 * not survive a restart, and versions before 7.0 do not support them. They do not affect how soon a former primary is reconfigured.
 *
 * @param {RedisServer} sentinel
 */
export async function speedUpSentinel(sentinel) {
  await sentinel.command('SENTINEL', 'DEBUG', 'INFO-PERIOD', 500, 'TILT-PERIOD', 1_000).catch(() => {})
}

/** Returns a server's ROLE reply, or undefined if it does not respond promptly. @param {RedisServer} server */
async function getRole(server) {
  if (!server.alive) return undefined
  const cancelTimeout = new AbortController()
  const { signal } = cancelTimeout
  // If this process stalled, the reply may have arrived without being read yet, so wait a little longer.
  const timeout = delay(500, undefined, { signal })
    .then(() => delay(20, undefined, { signal }))
    .catch(() => undefined)
  const role = await Promise.race([server.command('ROLE').catch(() => undefined), timeout])
  cancelTimeout.abort()
  return role
}

/** @param {string[]} flat alternating names and values */
function toRecord(flat) {
  /** @type {Record<string, string>} */
  const map = {}
  for (let i = 0; i < flat.length; i += 2) map[/** @type {string} */ (flat[i])] = /** @type {string} */ (flat[i + 1])
  return map
}
