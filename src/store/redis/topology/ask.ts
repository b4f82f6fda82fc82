/** Asks nodes what they are. The command `INFO` tells all of it, also on sentinels and Cluster nodes. */

import type { Clock } from '../../../util/clock.js'
import { ClientError, type RedisClient } from '../clients/client.js'
import { toClientError } from '../clients/common/library-errors.js'
import { within } from '../clients/common/within.js'
import type { OwnedRedisClient } from '../clients/own/client.js'
import type { RedisTarget } from '../options/servers.js'
import { type AskingAll, askAll } from './ask-all.js'

/** What a node says about itself. */
export interface NodeReport {
  readonly kind: 'primary' | 'replica' | 'sentinel' | 'cluster'
  /** The ids of its data's history. Replicas have the same first id as their primary. After a promotion, the second one is the former id. */
  readonly histories: readonly string[]
  /** The primary that a replica follows, as `host:port`. */
  readonly follows: string | undefined
  /** Whether the replica reaches that primary. */
  readonly linkUp: boolean
  /** How much of the history it has received. */
  readonly offset: number
  /** Whether it may be promoted: its `replica-priority` is not 0. */
  readonly promotable: boolean
  /** The names of the primaries that a sentinel watches. */
  readonly watches: readonly string[]
}

/** A node from the options. */
export interface NamedNode {
  readonly client: RedisClient & Pick<OwnedRedisClient, 'opened' | 'redirect'>
  /** `host:port` or a path, without credentials. */
  readonly describe: string
}

/** A node, and how to connect to it. */
export interface SetNode extends NamedNode {
  readonly target: RedisTarget
}

/** What a node has answered, or why it has not. */
export type Answer = NodeReport | ClientError

/** A node, and its answer. */
export interface Asked {
  readonly describe: string
  readonly answer: Answer
}

export interface AskingOptions extends Pick<AskingAll<NamedNode, Asked>, 'graceMs' | 'clock' | 'enough'> {
  /** How long a node has to answer, in ms. */
  readonly limitMs: number
}

/** Asks all nodes at once. Resolves when all have answered or failed, the time is over, or enough is known. Never rejects. */
export function askNodes(nodes: readonly NamedNode[], { limitMs, ...asking }: AskingOptions): Promise<Asked[]> {
  return askAll<NamedNode, Asked>(nodes, {
    ...asking,
    ask: async (node) => ({ describe: node.describe, answer: await askNode(node, limitMs, asking.clock) }),
    unanswered: ({ describe }) => ({ describe, answer: new ClientError('CONNECTION', `${describe}: no answer yet`) }),
  })
}

/** Asks one node. Resolves within the limit, to an error if there is no answer. Never rejects. */
async function askNode({ client }: NamedNode, limitMs: number, clock: Clock): Promise<Answer> {
  const answer = (async () => {
    await client.opened()
    return parseInfo(String(await client.command(['INFO'])))
  })()
  // Without an answer, the connection may be dead. So make another one.
  return within(limitMs, clock, answer, () => client.reconnect()).catch((error) => toClientError(error))
}

/** Reads a reply to `INFO`. */
export function parseInfo(text: string): NodeReport {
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
    histories: [field('master_replid'), field('master_replid2')].filter((id): id is string => id !== undefined && /[^0]/.test(id)),
    follows: isReplica ? `${host.includes(':') ? `[${host}]` : host}:${field('master_port')}` : undefined,
    linkUp: field('master_link_status') === 'up',
    offset: Number(field(isReplica ? 'slave_repl_offset' : 'master_repl_offset') ?? 0),
    promotable: field('slave_priority') !== '0',
    watches: Array.from(text.matchAll(/^master\d+:name=(.*?),/gm), ([, name = '']) => name),
  }
}
