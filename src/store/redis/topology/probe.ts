/** Asks nodes what they are. The command `INFO` tells all of it, also on sentinels and Cluster nodes. */

import type { Clock } from '../../../util/time/clock.js'
import type { BuiltinRedisClient } from '../clients/builtin/client.js'
import { ClientError, type RedisClient } from '../clients/client.js'
import { toClientError } from '../clients/shared/library-errors.js'
import { withReplyTimeout } from '../clients/shared/reply-timeout.js'
import type { RedisTarget } from '../options/targets.js'
import { type FanOutOptions, fanOut } from './fan-out.js'

/** What a node says about itself. */
export interface NodeInfo {
  readonly kind: 'primary' | 'replica' | 'sentinel' | 'cluster'
  /** The ids of its data's history. Replicas have the same first id as their primary. After a promotion, the second one is the former id. */
  readonly replicationIds: readonly string[]
  /** The primary that a replica follows, as `host:port`. */
  readonly primaryAddress: string | undefined
  /** Whether the replica reaches that primary. */
  readonly linkUp: boolean
  /** How much of the history it has received. */
  readonly offset: number
  /** Whether it may be promoted: its `replica-priority` is not 0. */
  readonly promotable: boolean
  /** The names of the primaries that a sentinel watches. */
  readonly monitoredPrimaries: readonly string[]
}

/** A node from the options. */
export interface SeedNode {
  readonly client: RedisClient & Pick<BuiltinRedisClient, 'whenOpen' | 'redirect'>
  /** `host:port` or a path, without credentials. */
  readonly label: string
}

/** A node, and how to connect to it. */
export interface ReplicaSetNode extends SeedNode {
  readonly target: RedisTarget
}

/** What a node has answered, or why it has not. */
export type ProbeReply = NodeInfo | ClientError

/** A node, and its answer. */
export interface ProbeResult {
  readonly label: string
  readonly reply: ProbeReply
}

export interface ProbeOptions extends Pick<FanOutOptions<SeedNode, ProbeResult>, 'graceMs' | 'clock' | 'isSufficient'> {
  /** How long a node has to answer, in ms. */
  readonly timeoutMs: number
}

/** Asks all nodes at once. Resolves when all have answered or failed, the time is over, or enough is known. Never rejects. */
export function probeNodes(nodes: readonly SeedNode[], { timeoutMs: limitMs, ...asking }: ProbeOptions): Promise<ProbeResult[]> {
  return fanOut<SeedNode, ProbeResult>(nodes, {
    ...asking,
    request: async (node) => ({ label: node.label, reply: await askNode(node, limitMs, asking.clock) }),
    placeholder: ({ label: describe }) => ({ label: describe, reply: new ClientError('CONNECTION', `${describe}: no answer yet`) }),
  })
}

/** Asks one node. Resolves within the limit, to an error if there is no answer. Never rejects. */
async function askNode({ client }: SeedNode, limitMs: number, clock: Clock): Promise<ProbeReply> {
  const answer = (async () => {
    await client.whenOpen()
    return parseInfo(String(await client.command(['INFO'])))
  })()
  // Without an answer, the connection may be dead. So make another one.
  return withReplyTimeout(limitMs, clock, answer, () => client.reconnect()).catch((error) => toClientError(error))
}

/** Reads a reply to `INFO`. */
export function parseInfo(text: string): NodeInfo {
  const field = (name: string) => new RegExp(`^${name}:(.*?)\\r?$`, 'm').exec(text)?.[1]
  const mode = field('redis_mode') ?? field('server_mode')
  const isReplica = field('role') === 'slave'
  const host = field('master_host') ?? ''
  const kind =
    mode === 'sentinel'
      ? 'sentinel'
      : mode === 'cluster' || field('cluster_enabled') === '1'
        ? 'cluster'
        : isReplica
          ? 'replica'
          : 'primary'
  return {
    kind,
    // All zeros: there is none.
    replicationIds: [field('master_replid'), field('master_replid2')].filter((id): id is string => id !== undefined && /[^0]/.test(id)),
    primaryAddress: isReplica ? `${host.includes(':') ? `[${host}]` : host}:${field('master_port')}` : undefined,
    linkUp: field('master_link_status') === 'up',
    offset: Number(field(isReplica ? 'slave_repl_offset' : 'master_repl_offset') ?? 0),
    promotable: field('slave_priority') !== '0',
    monitoredPrimaries: Array.from(text.matchAll(/^master\d+:name=(.*?),/gm), ([, name = '']) => name),
  }
}
