/** Probes the role of Redis nodes with `INFO`, which also works on sentinels and Cluster nodes. */

import type { Clock } from '../../../util/time/clock.js'
import type { BuiltinClient } from '../clients/builtin/client.js'
import { ClientError, type RedisClient } from '../clients/client.js'
import { toClientError } from '../clients/shared/library-errors.js'
import { withReplyTimeout } from '../clients/shared/reply-timeout.js'
import type { RedisTarget } from '../options/targets.js'
import { type FanOutOptions, fanOut } from './fan-out.js'

/** The relevant fields of a node's INFO reply. */
export interface NodeInfo {
  readonly kind: 'primary' | 'replica' | 'sentinel' | 'cluster'
  /** The current replication id, which replicas share with their primary, followed after a promotion by the previous one. */
  readonly replicationIds: readonly string[]
  /** For a replica: `host:port` of its primary. */
  readonly primaryAddress: string | undefined
  /** For a replica: whether its link to the primary is up. */
  readonly linkUp: boolean
  readonly offset: number
  /** Whether the node may be promoted: its `replica-priority` is not 0. */
  readonly promotable: boolean
  /** For a sentinel: the names of the primaries that it monitors. */
  readonly monitoredPrimaries: readonly string[]
}

/** A node listed in the options. */
export interface SeedNode {
  readonly client: RedisClient & Pick<BuiltinClient, 'whenOpen' | 'redirect'>
  /** `host:port` or a path, without credentials. */
  readonly label: string
}

/** A seed node with its connection options. */
export interface ReplicaSetNode extends SeedNode {
  readonly target: RedisTarget
}

/** A node's info, or the reason why it did not reply. */
export type ProbeReply = NodeInfo | ClientError

export interface ProbeResult {
  readonly label: string
  readonly reply: ProbeReply
}

export interface ProbeOptions extends Pick<FanOutOptions<SeedNode, ProbeResult>, 'graceMs' | 'clock' | 'isSufficient'> {
  /** The timeout for each node. */
  readonly timeoutMs: number
}

/** Probes all nodes concurrently. Resolves when each has replied, failed or timed out, or the replies are sufficient. Never rejects. */
export function probeNodes(nodes: readonly SeedNode[], { timeoutMs, ...options }: ProbeOptions): Promise<ProbeResult[]> {
  return fanOut<SeedNode, ProbeResult>(nodes, {
    ...options,
    request: async (node) => ({ label: node.label, reply: await probeNode(node, timeoutMs, options.clock) }),
    placeholder: ({ label }) => ({ label, reply: new ClientError('CONNECTION', `${label}: no response yet`) }),
  })
}

/** Probes one node. Resolves within the timeout, to an error if there is no reply. Never rejects. */
async function probeNode({ client }: SeedNode, timeoutMs: number, clock: Clock): Promise<ProbeReply> {
  const reply = (async () => {
    await client.whenOpen()
    return parseInfo(String(await client.command(['INFO'])))
  })()
  // After a timeout the connection may be dead, so replace it.
  return withReplyTimeout(timeoutMs, clock, reply, () => client.reconnect()).catch((error) => toClientError(error))
}

export function parseInfo(text: string): NodeInfo {
  const field = (name: string) => new RegExp(`^${name}:(.*?)\\r?$`, 'm').exec(text)?.[1]
  const mode = field('redis_mode') ?? field('server_mode')
  const isReplica = field('role') === 'slave'
  const host = field('master_host') ?? ''
  const isCluster = mode === 'cluster' || field('cluster_enabled') === '1'

  let kind: NodeInfo['kind'] = 'primary'
  if (mode === 'sentinel') kind = 'sentinel'
  else if (isCluster) kind = 'cluster'
  else if (isReplica) kind = 'replica'

  return {
    kind,
    // An id of all zeros means none.
    replicationIds: [field('master_replid'), field('master_replid2')].filter((id): id is string => id !== undefined && /[^0]/.test(id)),
    primaryAddress: isReplica ? `${host.includes(':') ? `[${host}]` : host}:${field('master_port')}` : undefined,
    linkUp: field('master_link_status') === 'up',
    offset: Number(field(isReplica ? 'slave_repl_offset' : 'master_repl_offset') ?? 0),
    promotable: field('slave_priority') !== '0',
    monitoredPrimaries: Array.from(text.matchAll(/^master\d+:name=(.*?),/gm), ([, name = '']) => name),
  }
}
