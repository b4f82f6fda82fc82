// @ts-check
/** The topologies that each client library supports. Test skips and the table in `docs/redis-clients.md` are derived from this list. */

/**
 * @typedef {object} Support The behavior of one client on one topology.
 * @property {'publish' | 'spublish'} wake how waiters are notified
 * @property {boolean} [silent] emits no disconnect event, so a lost connection is only detected when a command fails
 * @property {string} [unordered] why concurrent commands may run in a different order than they were sent
 * @property {string} [unsupportedSinceNode] the first unsupported Node version and the reason: `23: …`
 */

/** @typedef {'server' | 'sentinel' | 'cluster'} Topology */

/**
 * @typedef {object} ClientLibrary
 * @property {string} id the name used in tests
 * @property {string} packages the name used in the table; versions with identical support share a row
 * @property {Record<Topology, Support | string>} on a string is the reason why the topology is unsupported
 */

const PUBLISH = { wake: /** @type {const} */ ('publish') }
const SPUBLISH = { wake: /** @type {const} */ ('spublish') }
const GLIDE = { silent: true, unordered: 'GLIDE does not preserve the order of concurrent commands' }

const NO_SENTINEL = 'the library does not support Sentinel'
const NO_CLUSTER = 'the library does not support Cluster'
const BUN = 'after a lost connection the client reports that it is connected, but never resubscribes'

/** @type {readonly ClientLibrary[]} */
export const CLIENTS = [
  { id: 'redis 6', packages: '`redis` and `@redis/client` 5 and 6', on: { server: PUBLISH, sentinel: PUBLISH, cluster: SPUBLISH } },
  { id: 'redis 5', packages: '`redis` and `@redis/client` 5 and 6', on: { server: PUBLISH, sentinel: PUBLISH, cluster: SPUBLISH } },
  { id: 'redis 4', packages: '`redis` 4', on: { server: PUBLISH, sentinel: 'createSentinel() came with version 5', cluster: SPUBLISH } },
  { id: 'ioredis 6', packages: '`ioredis` 5 and 6', on: { server: PUBLISH, sentinel: PUBLISH, cluster: SPUBLISH } },
  { id: 'ioredis 5', packages: '`ioredis` 5 and 6', on: { server: PUBLISH, sentinel: PUBLISH, cluster: SPUBLISH } },
  { id: 'iovalkey', packages: '`iovalkey` 0.4', on: { server: PUBLISH, sentinel: PUBLISH, cluster: SPUBLISH } },
  {
    id: 'GLIDE',
    packages: '`@valkey/valkey-glide` 2.5',
    on: { server: { ...PUBLISH, ...GLIDE }, sentinel: NO_SENTINEL, cluster: { ...SPUBLISH, ...GLIDE } },
  },
  { id: 'redis 3', packages: '`redis` 2.8 and 3', on: { server: PUBLISH, sentinel: NO_SENTINEL, cluster: NO_CLUSTER } },
  { id: 'redis 2', packages: '`redis` 2.8 and 3', on: { server: PUBLISH, sentinel: NO_SENTINEL, cluster: NO_CLUSTER } },
  { id: 'redis 0.7', packages: '`redis` 0.7', on: { server: PUBLISH, sentinel: NO_SENTINEL, cluster: NO_CLUSTER } },
  {
    id: 'haredis',
    packages: '`haredis` 0.2',
    on: {
      server: { ...PUBLISH, unsupportedSinceNode: '23: haredis calls util.isArray, which newer versions of Node do not have' },
      sentinel: NO_SENTINEL,
      cluster: NO_CLUSTER,
    },
  },
  { id: 'Bun', packages: "Bun's `RedisClient`", on: { server: BUN, sentinel: BUN, cluster: BUN } },
]
