// @ts-check
/** Which client library works on which topology: the one list that the tests take their skips from, and the table in `docs/clients.md` is made of. */

/**
 * @typedef {object} Support What is so with one client on one topology.
 * @property {'publish' | 'spublish' | 'none'} wake how its process is woken
 * @property {boolean} [resends] sends unanswered commands again after a lost connection
 * @property {boolean} [silent] tells nobody of a lost connection: it is seen when a command fails
 * @property {string} [unordered] why commands that are under way at the same time are not carried out in the order of their sending
 * @property {string} [notOnNode] the first Node version that it does not run on, with the reason: `23: …`
 */

/** @typedef {'server' | 'sentinel' | 'cluster'} Topology */

/**
 * @typedef {object} ClientLibrary
 * @property {string} id as the tests call it
 * @property {string} packages as the table calls it; versions of one name that are equal in all share a row
 * @property {Record<Topology, Support | string>} on a text: why it can't be used there
 */

const PUBLISH = { wake: /** @type {const} */ ('publish') }
const SPUBLISH = { wake: /** @type {const} */ ('spublish') }
const POLLS = { wake: /** @type {const} */ ('none') }
const RESENDS = { ...PUBLISH, resends: true }
const GLIDE = { silent: true, unordered: 'GLIDE sends commands that are under way at the same time in any order' }

const NO_SENTINEL = 'the library knows no sentinels'
const NO_CLUSTER = 'the library knows no Cluster'
const BUN = 'after a lost connection it says that it is connected, and never subscribes again'

/** @type {readonly ClientLibrary[]} */
export const CLIENTS = [
  { id: 'redis 6', packages: '`redis` and `@redis/client` 5 and 6', on: { server: PUBLISH, sentinel: PUBLISH, cluster: SPUBLISH } },
  { id: 'redis 5', packages: '`redis` and `@redis/client` 5 and 6', on: { server: PUBLISH, sentinel: PUBLISH, cluster: SPUBLISH } },
  { id: 'redis 4', packages: '`redis` 4', on: { server: PUBLISH, sentinel: 'createSentinel() came with version 5', cluster: SPUBLISH } },
  { id: 'ioredis 6', packages: '`ioredis` 5 and 6', on: { server: RESENDS, sentinel: RESENDS, cluster: SPUBLISH } },
  { id: 'ioredis 5', packages: '`ioredis` 5 and 6', on: { server: RESENDS, sentinel: RESENDS, cluster: SPUBLISH } },
  { id: 'iovalkey', packages: '`iovalkey` 0.4', on: { server: RESENDS, sentinel: RESENDS, cluster: SPUBLISH } },
  {
    id: 'GLIDE',
    packages: '`@valkey/valkey-glide` 2.5',
    on: { server: { ...PUBLISH, ...GLIDE }, sentinel: NO_SENTINEL, cluster: { ...SPUBLISH, ...GLIDE } },
  },
  { id: 'redis 3', packages: '`redis` 2.8 and 3', on: { server: PUBLISH, sentinel: NO_SENTINEL, cluster: NO_CLUSTER } },
  { id: 'redis 2', packages: '`redis` 2.8 and 3', on: { server: PUBLISH, sentinel: NO_SENTINEL, cluster: NO_CLUSTER } },
  { id: 'redis 0.7', packages: '`redis` 0.7', on: { server: POLLS, sentinel: NO_SENTINEL, cluster: NO_CLUSTER } },
  {
    id: 'haredis',
    packages: '`haredis` 0.2',
    on: {
      server: { ...POLLS, notOnNode: '23: haredis calls util.isArray, which newer versions of Node do not have' },
      sentinel: NO_SENTINEL,
      cluster: NO_CLUSTER,
    },
  },
  { id: 'Bun', packages: "Bun's `RedisClient`", on: { server: BUN, sentinel: BUN, cluster: BUN } },
]
