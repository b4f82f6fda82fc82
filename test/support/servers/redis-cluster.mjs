// @ts-check
/**
 * Starts a Redis Cluster for the tests: servers of `redis-server.mjs`, joined, with their slots spread over the primaries.
 * It fails over within two or three seconds.
 */
import { poll } from '../../../scripts/poll.mjs'
import { processState } from '../../../scripts/processes.mjs'
import { freePort, isFree, RedisServer, startRedis } from '../../../scripts/redis-server.mjs'

/**
 * @typedef {object} ClusterOptions
 * @property {number} [replicas] default: one for each primary
 * @property {number} [nodeTimeoutMs] after this silence a node counts as failed; default 1,000
 * @property {import('../../../scripts/redis-server.mjs').FoundServer} [redis] the program; default: what is found
 */

/** @typedef {{ id: string, port: number, isPrimary: boolean, failed: boolean, slots: [number, number][] }} NodeInfo */

const SLOTS = 16_384
/** The fewest that can agree on a failover. */
const PRIMARIES = 3
/** The bus is 10,000 above the port, and must stay below the ports that systems hand to outgoing connections. */
const BUS = 10_000
const HIGHEST_PORT = 22_700
const ATTEMPTS = 20
/** While a slot is moved, a node that a busy machine keeps waiting is not replaced: the slot would never arrive. */
const MOVING_TIMEOUT_MS = 60_000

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
  const nodes = started.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []))
  const cluster = new RedisCluster(nodes, nodeTimeoutMs)
  try {
    for (const one of started) if (one.status === 'rejected') throw one.reason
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
      if (port > HIGHEST_PORT || !(await isFree(port + BUS))) throw Object.assign(new Error('taken'), { code: 'EADDRINUSE' })
      return await startRedis({ port, args, redis })
    } catch (error) {
      if (/** @type {NodeJS.ErrnoException} */ (error).code !== 'EADDRINUSE' || attempt === ATTEMPTS) throw error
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
    /** To kill, pause, restart, and to send commands to; the first were primaries at the start. */
    this.nodes = nodes
  }

  /** Where a client may begin. */
  get seeds() {
    return this.nodes.map(({ host, port }) => ({ host, port }))
  }

  /** Makes a cluster of the nodes. */
  async join() {
    const [first, ...others] = this.nodes
    await Promise.all(this.nodes.map((node, i) => node.command('CLUSTER', 'SET-CONFIG-EPOCH', i + 1)))
    await Promise.all(others.map((node) => first?.command('CLUSTER', 'MEET', node.host, node.port)))
    await Promise.all(this.nodes.slice(0, PRIMARIES).map((node, i) => addSlots(node, share(i), share(i + 1))))
    await poll('all nodes know one another', async () => {
      const known = await Promise.all(this.nodes.map(async (node) => (await nodesKnownTo(node)).length))
      return known.every((count) => count === this.nodes.length)
    })
    const ids = await Promise.all(this.nodes.map((node) => node.command('CLUSTER', 'MYID')))
    const replicate = (/** @type {RedisServer} */ node, /** @type {number} */ i) => node.command('CLUSTER', 'REPLICATE', ids[i % PRIMARIES])
    await Promise.all(this.nodes.slice(PRIMARIES).map((node, i) => poll('a replica knows its primary', () => replicate(node, i))))
    await this.whenOk()
  }

  /** Resolves when every living node sees every slot served, and every living replica follows its primary. */
  async whenOk() {
    await poll('the cluster is whole', async () => {
      const answers = await Promise.all(this.#living.map((node) => healthy(node, this.nodes.length)))
      return answers.every(Boolean)
    })
  }

  /**
   * The primary that serves a key, as the others see it.
   *
   * @param {string | number} keyOrSlot
   * @returns {Promise<RedisServer>}
   */
  async ownerOf(keyOrSlot) {
    const slot = await this.slotOf(keyOrSlot)
    for (const node of this.#living) {
      const owner = (await nodesKnownTo(node)).find((one) => one.isPrimary && !one.failed && has(one, slot))
      const server = this.nodes.find(({ port }) => port === owner?.port)
      if (server?.alive) return server
    }
    throw new Error(`nobody serves slot ${slot}`)
  }

  /**
   * @param {string | number} keyOrSlot
   * @returns {Promise<number>}
   */
  async slotOf(keyOrSlot) {
    return typeof keyOrSlot === 'number' ? keyOrSlot : this.#any.command('CLUSTER', 'KEYSLOT', keyOrSlot)
  }

  /** @returns {Promise<RedisServer[]>} */
  async primaries() {
    const known = await nodesKnownTo(this.#any)
    return this.nodes.filter(
      (node) => node.alive && known.some((one) => one.port === node.port && one.isPrimary && !one.failed && one.slots.length > 0),
    )
  }

  /**
   * Moves a slot with its keys to another primary, as resharding does, and resolves when all nodes know it. `between`: called before and
   * after the keys are moved, while the slot belongs to both: answers are ASK for a key that is not at the old owner (any more).
   *
   * @param {string | number} keyOrSlot
   * @param {RedisServer} to
   * @param {{ beforeKeys?: () => unknown, afterKeys?: () => unknown }} [between]
   */
  async migrateSlot(keyOrSlot, to, between = {}) {
    await this.#setNodeTimeout(MOVING_TIMEOUT_MS)
    try {
      await this.#migrateSlot(await this.slotOf(keyOrSlot), to, between)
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
    const from = await this.ownerOf(slot)
    const [fromId, toId] = [await from.command('CLUSTER', 'MYID'), await to.command('CLUSTER', 'MYID')]
    await to.command('CLUSTER', 'SETSLOT', slot, 'IMPORTING', fromId)
    await from.command('CLUSTER', 'SETSLOT', slot, 'MIGRATING', toId)
    await beforeKeys?.()
    await migrateKeys(slot, from, to)
    await afterKeys?.()
    await to.command('CLUSTER', 'SETSLOT', slot, 'NODE', toId)
    await from.command('CLUSTER', 'SETSLOT', slot, 'NODE', toId)
    await poll('all nodes know the slot in its new place', async () => {
      const views = await Promise.all(this.#living.map(nodesKnownTo))
      return views.every((known) => known.some((one) => one.id === toId && has(one, slot)))
    })
  }

  /** Ends all of it. */
  async stop() {
    await Promise.all(this.nodes.map((node) => node.stop()))
  }

  /** Those that answer: a node that stands still is none. */
  get #living() {
    return this.nodes.filter(({ alive, pid }) => alive && processState(pid) === 'running')
  }

  get #any() {
    const node = this.#living[0]
    if (node === undefined) throw new Error('no node of the cluster is alive')
    return node
  }

  async #setNodeTimeout(/** @type {number} */ ms) {
    await Promise.all(this.#living.map((node) => node.command('CONFIG', 'SET', 'cluster-node-timeout', ms)))
  }
}

async function migrateKeys(/** @type {number} */ slot, /** @type {RedisServer} */ from, /** @type {RedisServer} */ to) {
  for (;;) {
    const keys = /** @type {string[]} */ (await from.command('CLUSTER', 'GETKEYSINSLOT', slot, 100))
    if (keys.length === 0) return
    await from.command('MIGRATE', to.host, to.port, '', 0, 5_000, 'KEYS', ...keys)
  }
}

/** The first slot of a primary's share. */
function share(/** @type {number} */ index) {
  return Math.round((SLOTS / PRIMARIES) * index)
}

/** In a form that version 6 knows too. */
async function addSlots(/** @type {RedisServer} */ node, /** @type {number} */ from, /** @type {number} */ to) {
  await node.command('CLUSTER', 'ADDSLOTS', ...Array.from({ length: to - from }, (_, i) => from + i))
}

/** @returns {Promise<boolean>} */
async function healthy(/** @type {RedisServer} */ node, /** @type {number} */ count) {
  const info = String(await node.command('CLUSTER', 'INFO'))
  const known = await nodesKnownTo(node)
  const covered = known
    .filter(({ isPrimary, failed }) => isPrimary && !failed)
    .reduce((sum, { slots }) => sum + slots.reduce((all, [a, b]) => all + b - a + 1, 0), 0)
  if (!/cluster_state:ok/.test(info) || known.length !== count || covered !== SLOTS) return false
  const replication = String(await node.command('INFO', 'replication'))
  return /role:master/.test(replication) || /master_link_status:up/.test(replication)
}

/** @returns {Promise<NodeInfo[]>} what a node knows of all, but for those that it is still meeting */
async function nodesKnownTo(/** @type {RedisServer} */ node) {
  const lines = String(await node.command('CLUSTER', 'NODES'))
    .trim()
    .split('\n')
  return lines.map(parseNode).filter(({ handshake }) => !handshake)
}

function parseNode(/** @type {string} */ line) {
  const [id = '', address = '', flags = '', , , , , , ...slots] = line.split(' ')
  const [, port = ''] = /:(\d+)@/.exec(address) ?? []
  const set = new Set(flags.split(','))
  return {
    id,
    port: Number(port),
    isPrimary: set.has('master'),
    failed: set.has('fail'),
    handshake: set.has('handshake') || set.has('noaddr'),
    // A slot that is on its way stands in brackets.
    slots: slots.filter((range) => !range.startsWith('[')).map(parseRange),
  }
}

/** @returns {[number, number]} */
function parseRange(/** @type {string} */ range) {
  const [from, to = from] = range.split('-').map(Number)
  return [Number(from), Number(to)]
}

function has(/** @type {NodeInfo} */ { slots }, /** @type {number} */ slot) {
  return slots.some(([from, to]) => from <= slot && slot <= to)
}
