// @ts-check
/**
 * Starts a Redis Cluster for the tests from `redis-server.mjs` servers, with the slots spread over the primaries. A failover takes two to
 * three seconds.
 */
import { poll } from '../../../scripts/servers/poll.mjs'
import { processState } from '../../../scripts/servers/processes.mjs'
import { freePort, isPortFree, RedisServer, startRedis } from '../../../scripts/servers/redis-server.mjs'

/**
 * @typedef {object} ClusterOptions
 * @property {number} [replicas] default: one for each primary
 * @property {number} [nodeTimeoutMs] a node that is unresponsive for this long counts as failed; default 1,000
 * @property {import('../../../scripts/servers/redis-server.mjs').FoundServer} [redis] the executable; default: detected
 */

/** @typedef {{ id: string, port: number, isPrimary: boolean, failed: boolean, slots: [number, number][] }} NodeInfo */

const SLOTS = 16_384
/** The minimum that can agree on a failover. */
const PRIMARIES = 3
/** The cluster bus port is 10,000 above the client port, and must stay below the ephemeral port range. */
const BUS_PORT_OFFSET = 10_000
const MAX_PORT = 22_700
const MAX_ATTEMPTS = 20
/** The node timeout during a slot migration. A failover of a node that stalls on a busy machine would keep the migration from finishing. */
const MIGRATION_TIMEOUT_MS = 60_000

/**
 * Starts a cluster and resolves when every slot is served and every replica follows its primary.
 *
 * @param {ClusterOptions} [options]
 * @returns {Promise<RedisCluster>}
 */
export async function startCluster({ replicas = PRIMARIES, nodeTimeoutMs = 1_000, redis } = {}) {
  const settings = ['--cluster-enabled', 'yes', '--cluster-config-file', 'nodes.conf', '--cluster-node-timeout', `${nodeTimeoutMs}`]
  settings.push('--cluster-replica-validity-factor', '0', '--cluster-allow-replica-migration', 'no')
  const started = await Promise.allSettled(Array.from({ length: PRIMARIES + replicas }, () => startNode(settings, redis)))
  const nodes = started.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []))
  const cluster = new RedisCluster(nodes, nodeTimeoutMs)
  try {
    for (const result of started) if (result.status === 'rejected') throw result.reason
    await cluster.join()
    return cluster
  } catch (error) {
    await cluster.stop()
    throw error
  }
}

/** @returns {Promise<RedisServer>} */
async function startNode(/** @type {readonly string[]} */ args, /** @type {ClusterOptions['redis']} */ redis) {
  for (let attempt = 1; ; attempt++) {
    const port = await freePort()
    try {
      if (port > MAX_PORT || !(await isPortFree(port + BUS_PORT_OFFSET))) throw Object.assign(new Error('taken'), { code: 'EADDRINUSE' })
      return await startRedis({ port, args, redis })
    } catch (error) {
      if (/** @type {NodeJS.ErrnoException} */ (error).code !== 'EADDRINUSE' || attempt === MAX_ATTEMPTS) throw error
    }
  }
}

export class RedisCluster {
  #nodeTimeoutMs

  /**
   * @param {RedisServer[]} nodes
   * @param {number} nodeTimeoutMs
   */
  constructor(nodes, nodeTimeoutMs) {
    this.#nodeTimeoutMs = nodeTimeoutMs
    /** For killing, pausing, restarting and sending commands. The first nodes are the initial primaries. */
    this.nodes = nodes
  }

  /** The seed addresses for a client. */
  get seeds() {
    return this.nodes.map(({ host, port }) => ({ host, port }))
  }

  /** Forms a cluster from the nodes. */
  async join() {
    const [first, ...others] = this.nodes
    await Promise.all(this.nodes.map((node, i) => node.command('CLUSTER', 'SET-CONFIG-EPOCH', i + 1)))
    await Promise.all(others.map((node) => first?.command('CLUSTER', 'MEET', node.host, node.port)))
    await Promise.all(this.nodes.slice(0, PRIMARIES).map((node, i) => addSlots(node, firstSlot(i), firstSlot(i + 1))))
    await poll('all nodes know one another', async () => {
      const known = await Promise.all(this.nodes.map(async (node) => (await getClusterNodes(node)).length))
      return known.every((count) => count === this.nodes.length)
    })
    const ids = await Promise.all(this.nodes.map((node) => node.command('CLUSTER', 'MYID')))
    const replicate = (/** @type {RedisServer} */ node, /** @type {number} */ i) => node.command('CLUSTER', 'REPLICATE', ids[i % PRIMARIES])
    await Promise.all(this.nodes.slice(PRIMARIES).map((node, i) => poll('a replica knows its primary', () => replicate(node, i))))
    await this.waitUntilHealthy()
  }

  /** Resolves when every running node sees all slots served, and every running replica is linked to its primary. */
  async waitUntilHealthy() {
    await poll('the cluster is healthy', async () => {
      const results = await Promise.all(this.#running.map((node) => isHealthy(node, this.nodes.length)))
      return results.every(Boolean)
    })
  }

  /**
   * Returns the primary that serves a key or slot, according to the running nodes.
   *
   * @param {string | number} keyOrSlot
   * @returns {Promise<RedisServer>}
   */
  async getOwner(keyOrSlot) {
    const slot = await this.getSlot(keyOrSlot)
    for (const node of this.#running) {
      const owner = (await getClusterNodes(node)).find((info) => info.isPrimary && !info.failed && ownsSlot(info, slot))
      const server = this.nodes.find(({ port }) => port === owner?.port)
      if (server?.alive) return server
    }
    throw new Error(`no node serves slot ${slot}`)
  }

  /**
   * @param {string | number} keyOrSlot
   * @returns {Promise<number>}
   */
  async getSlot(keyOrSlot) {
    return typeof keyOrSlot === 'number' ? keyOrSlot : this.#anyNode.command('CLUSTER', 'KEYSLOT', keyOrSlot)
  }

  /** @returns {Promise<RedisServer[]>} */
  async primaries() {
    const known = await getClusterNodes(this.#anyNode)
    return this.nodes.filter(
      (node) => node.alive && known.some((info) => info.port === node.port && info.isPrimary && !info.failed && info.slots.length > 0),
    )
  }

  /**
   * Migrates a slot and its keys to another primary, as resharding does, and resolves when all nodes know the new owner. The `hooks` are
   * called before and after the keys move, while the slot is migrating and the old owner replies with ASK for keys that it does not have.
   *
   * @param {string | number} keyOrSlot
   * @param {RedisServer} to
   * @param {{ beforeKeys?: () => unknown, afterKeys?: () => unknown }} [hooks]
   */
  async migrateSlot(keyOrSlot, to, hooks = {}) {
    await this.#setNodeTimeout(MIGRATION_TIMEOUT_MS)
    try {
      await this.#migrateSlot(await this.getSlot(keyOrSlot), to, hooks)
    } finally {
      await this.#setNodeTimeout(this.#nodeTimeoutMs)
    }
  }

  /**
   * @param {number} slot
   * @param {RedisServer} to
   * @param {{ beforeKeys?: () => unknown, afterKeys?: () => unknown }} between
   */
  async #migrateSlot(slot, to, { beforeKeys, afterKeys }) {
    const from = await this.getOwner(slot)
    const [fromId, toId] = [await from.command('CLUSTER', 'MYID'), await to.command('CLUSTER', 'MYID')]
    await to.command('CLUSTER', 'SETSLOT', slot, 'IMPORTING', fromId)
    await from.command('CLUSTER', 'SETSLOT', slot, 'MIGRATING', toId)
    await beforeKeys?.()
    await migrateKeys(slot, from, to)
    await afterKeys?.()
    await to.command('CLUSTER', 'SETSLOT', slot, 'NODE', toId)
    await from.command('CLUSTER', 'SETSLOT', slot, 'NODE', toId)
    await poll("all nodes know the slot's new owner", async () => {
      const views = await Promise.all(this.#running.map(getClusterNodes))
      return views.every((known) => known.some((info) => info.id === toId && ownsSlot(info, slot)))
    })
  }

  /** Stops all nodes. */
  async stop() {
    await Promise.all(this.nodes.map((node) => node.stop()))
  }

  /** The nodes that are running and not paused. */
  get #running() {
    return this.nodes.filter(({ alive, pid }) => alive && processState(pid) === 'running')
  }

  get #anyNode() {
    const node = this.#running[0]
    if (node === undefined) throw new Error('no node of the cluster is alive')
    return node
  }

  async #setNodeTimeout(/** @type {number} */ ms) {
    await Promise.all(this.#running.map((node) => node.command('CONFIG', 'SET', 'cluster-node-timeout', ms)))
  }
}

async function migrateKeys(/** @type {number} */ slot, /** @type {RedisServer} */ from, /** @type {RedisServer} */ to) {
  for (;;) {
    const keys = /** @type {string[]} */ (await from.command('CLUSTER', 'GETKEYSINSLOT', slot, 100))
    if (keys.length === 0) return
    await from.command('MIGRATE', to.host, to.port, '', 0, 5_000, 'KEYS', ...keys)
  }
}

/** Returns the first slot of a primary's range. */
function firstSlot(/** @type {number} */ index) {
  return Math.round((SLOTS / PRIMARIES) * index)
}

/** Uses ADDSLOTS because Redis 6 has no ADDSLOTSRANGE. */
async function addSlots(/** @type {RedisServer} */ node, /** @type {number} */ from, /** @type {number} */ to) {
  await node.command('CLUSTER', 'ADDSLOTS', ...Array.from({ length: to - from }, (_, i) => from + i))
}

/** @returns {Promise<boolean>} */
async function isHealthy(/** @type {RedisServer} */ node, /** @type {number} */ count) {
  const info = String(await node.command('CLUSTER', 'INFO'))
  const known = await getClusterNodes(node)
  const covered = known
    .filter(({ isPrimary, failed }) => isPrimary && !failed)
    .reduce((sum, { slots }) => sum + slots.reduce((all, [a, b]) => all + b - a + 1, 0), 0)
  if (!/cluster_state:ok/.test(info) || known.length !== count || covered !== SLOTS) return false
  const replication = String(await node.command('INFO', 'replication'))
  return /role:master/.test(replication) || /master_link_status:up/.test(replication)
}

/** @returns {Promise<NodeInfo[]>} the node's view of the cluster, without nodes that are still in the handshake */
async function getClusterNodes(/** @type {RedisServer} */ node) {
  const lines = String(await node.command('CLUSTER', 'NODES'))
    .trim()
    .split('\n')
  return lines.map(parseNode).filter(({ handshake }) => !handshake)
}

function parseNode(/** @type {string} */ line) {
  const [id = '', address = '', flags = '', , , , , , ...slots] = line.split(' ')
  const [, port = ''] = /:(\d+)@/.exec(address) ?? []
  const flagSet = new Set(flags.split(','))
  return {
    id,
    port: Number(port),
    isPrimary: flagSet.has('master'),
    failed: flagSet.has('fail'),
    handshake: flagSet.has('handshake') || flagSet.has('noaddr'),
    // Slots that are being migrated are in brackets.
    slots: slots.filter((range) => !range.startsWith('[')).map(parseRange),
  }
}

/** @returns {[number, number]} */
function parseRange(/** @type {string} */ range) {
  const [from, to = from] = range.split('-').map(Number)
  return [Number(from), Number(to)]
}

function ownsSlot(/** @type {NodeInfo} */ { slots }, /** @type {number} */ slot) {
  return slots.some(([from, to]) => from <= slot && slot <= to)
}
