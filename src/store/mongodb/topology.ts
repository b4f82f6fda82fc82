/** Interprets what the driver's monitoring knows about the servers. */

/** A part of the driver's `TopologyDescription`. */
export interface Topology {
  readonly type: string
  readonly setName?: string | null
  /** Set once the driver has seen the primary of a replica set, unless the connection is direct. */
  readonly maxSetVersion?: number | null
  /** By address. */
  readonly servers: ReadonlyMap<string, { readonly type: string; readonly error?: Error | null; readonly hostAddress?: unknown }>
}

const PROXY_ADVICE = 'If the address is a proxy, check that MongoDB is running behind it'
const TLS_ADVICE = 'If the server requires TLS, add tls=true to the URL. If it does not use TLS, set tls=false'

const PRIMARY_TYPES = new Set(['Standalone', 'RSPrimary', 'Mongos', 'LoadBalancer'])

/** Whether the driver has a server for our commands. With a direct connection, any server will do. */
export function hasPrimary(topology: Topology | undefined): boolean {
  for (const { type } of topology?.servers.values() ?? []) {
    if (topology?.type === 'Single' ? type !== 'Unknown' : PRIMARY_TYPES.has(type)) return true
  }
  return false
}

/**
 * Returns undefined if there is a primary, or a server has yet to respond.
 *
 * @param hasConnected the settings have worked before, so they are not the cause
 */
export function explainMissingPrimary(topology: Topology | undefined, hasConnected: boolean): Error | undefined {
  if (topology?.servers === undefined || hasPrimary(topology)) return undefined
  const servers = [...topology.servers.values()]
  if (servers.some(({ type, error }) => type === 'Unknown' && !error)) return undefined
  const cause = servers.find(({ error }) => error)?.error
  const create = (message: string) => Object.assign(new Error(message, { cause }), { name: 'MongoServerSelectionError' })
  // The driver forgets servers that belong to another replica set, or to none.
  if (servers.length === 0) {
    const expected = topology.setName ? `the replica set ${JSON.stringify(topology.setName)}` : 'a replica set'
    return create(`no server is a member of ${expected}. Check the hosts and replicaSet in the URL`)
  }
  if (servers.every(({ type }) => type === 'RSGhost'))
    return create('the replica set has no configuration. If it is new, run rs.initiate()')
  // The driver has no cause for a connection that the server has closed, as it does if only one side uses TLS. A TCP proxy
  // does the same if it has no server.
  const wasClosed = cause?.name === 'MongoNetworkError' && (cause.cause === undefined || Object(cause.cause).code === 'ECONNRESET')
  if (wasClosed) {
    const closed = `${cause.message}. ${PROXY_ADVICE}`
    return create(hasConnected ? closed : `${closed}. ${TLS_ADVICE}`)
  }
  return create(cause?.message ?? 'the replica set has no primary')
}
