/** Pure functions that determine the topology of a list of Redis nodes from each node's INFO reply. */

import { majoritySize } from '../../../util/majority.js'
import { ClientError } from '../clients/client.js'
import { isCommandDenied } from '../clients/shared/library-errors.js'
import { toStoreFailure } from '../protocol/replies.js'
import type { NodeInfo, ProbeResult } from './probe.js'

export type Topology =
  | { readonly kind: 'single' | 'quorum' | 'cluster' }
  /** `unrelatedPrimaries`: a message about listed primaries that are not part of the replica set, if there are any. */
  | { readonly kind: 'replicas'; readonly unrelatedPrimaries: string | undefined }
  /** `monitoredPrimaries`: the names of the primaries that the sentinels monitor. */
  | { readonly kind: 'sentinels'; readonly monitoredPrimaries: readonly string[] }

/** Why the topology is unknown: the nodes are inconsistent, too few are reachable, or they deny access. */
export interface UnknownTopology {
  readonly kind: 'contradiction' | 'unreachable' | 'refused'
  readonly reason: string
}

export function isUnknownTopology(topology: Topology | UnknownTopology): topology is UnknownTopology {
  return topology.kind === 'contradiction' || topology.kind === 'unreachable' || topology.kind === 'refused'
}

/**
 * Determines the topology, if a majority of the nodes has replied consistently:
 *
 * - only sentinels, only Cluster nodes, or one primary: `sentinels`, `cluster` or `single`
 * - primaries without a common replication history: `quorum`
 * - a primary and its replicas: `replicas`. Other listed primaries count as former primaries, if the replica set is a majority of the list
 *
 * @param minReplies how many nodes must have replied. Default: a majority
 */
export function classifyTopology(nodes: readonly ProbeResult[], minReplies = majoritySize(nodes.length)): Topology | UnknownTopology {
  const responding = nodes.flatMap(({ label, reply }) => (reply instanceof ClientError ? [] : [{ label, info: reply }]))
  if (responding.length < minReplies) return tooFewReplies(nodes, minReplies)

  const isSentinel = ({ info }: RespondingNode) => info.kind === 'sentinel'
  if (responding.some(isSentinel)) {
    if (!responding.every(isSentinel)) return toContradiction(nodes, 'must not mix sentinels with other servers')
    return { kind: 'sentinels', monitoredPrimaries: [...new Set(responding.flatMap(({ info }) => info.monitoredPrimaries))] }
  }

  const isClusterNode = ({ info }: RespondingNode) => info.kind === 'cluster'
  if (responding.some(isClusterNode)) {
    if (!responding.every(isClusterNode)) return toContradiction(nodes, 'must not mix Cluster nodes with other servers')
    return { kind: 'cluster' }
  }

  return classifyByReplication(nodes, responding, minReplies)
}

/** @param responding the nodes that have replied, each of which is a primary or a replica */
function classifyByReplication(
  nodes: readonly ProbeResult[],
  responding: readonly RespondingNode[],
  minReplies: number,
): Topology | UnknownTopology {
  const contradiction = (reason: string) => toContradiction(nodes, reason)
  const groups = groupByReplication(responding)
  const main = groups.reduce((largest, group) => (group.length > largest.length ? group : largest))
  const isReplicaSet = ({ length }: readonly RespondingNode[]) => length > 1

  if (!responding.some(isReplica)) {
    if (!groups.some(isReplicaSet)) return { kind: nodes.length === 1 ? 'single' : 'quorum' }
    // Some nodes share a replication history, so one may become a replica of another again. A quorum would then lose votes.
    if (groups.length > 1) return contradiction('must list independent servers, but some of these are former replicas of the others')
  }
  if (nodes.length === 1) return contradiction('points to a replica without its primary')

  const hasSecondReplicaSet = groups.some((group) => group !== main && group.some(isLinked))
  if (hasSecondReplicaSet) {
    return contradiction('must list one primary and its replicas, but these replicate from different primaries')
  }

  // Nodes outside the largest group are tolerated as its former members, but only if that group has enough replies by itself.
  const mixed = contradiction('must list either independent servers, or one primary and its replicas')
  if (groups.length > 1 && main.length < minReplies) return mixed

  const hasPrimary = responding.some(({ info }) => info.kind === 'primary')
  const labels = new Set(nodes.map(({ label }) => label))
  const haveAllReplied = responding.length === nodes.length
  // If all nodes are replicas, the list is wrong when each one reaches its primary or follows a listed node. A replica that cannot reach
  // an unlisted primary proves nothing, because that primary may have failed.
  const isPrimaryUnlisted = responding.every((node) => isLinked(node) || labels.has(node.info.primaryAddress ?? ''))
  if (!hasPrimary && haveAllReplied && isPrimaryUnlisted) return contradiction('lists replicas without their primary')

  return { kind: 'replicas', unrelatedPrimaries: groups.length === 1 ? undefined : mixed.reason }
}

/**
 * Returns the index of a replica set's primary: the one with the most replicas, or in a tie the one promoted later. A former primary
 * without replicas therefore loses to any primary that has one. Returns -1 if no primary has replied.
 */
export function findPrimaryIndex(nodes: readonly ProbeResult[]): number {
  const infos = nodes.map(({ reply }) => (reply instanceof ClientError ? undefined : reply))
  const votes = new Map<number | string, number>()
  for (const replica of infos) {
    if (replica?.kind !== 'replica') continue
    const followed = nodes.findIndex(({ label }, i) => label === replica.primaryAddress || sharesData(infos[i], replica))
    const vote = followed === -1 ? (replica.primaryAddress ?? '') : followed
    votes.set(vote, (votes.get(vote) ?? 0) + 1)
  }
  const maxVotes = Math.max(0, ...votes.values())
  const candidates = infos.flatMap((info, i) => (info?.kind === 'primary' && (votes.get(i) ?? 0) === maxVotes ? [i] : []))
  const isLater = (a: number, b: number) => a === b || infos[a]?.replicationIds[1] === infos[b]?.replicationIds[0]
  return candidates.find((a) => candidates.every((b) => isLater(a, b))) ?? -1
}

/** Describes a node and its role, or its error: `10.0.0.1:6379 is a primary`. */
export function formatProbeResult({ label, reply }: ProbeResult): string {
  if (reply instanceof ClientError) return reply.message.includes(label) ? reply.message : `${label}: ${reply.message}`
  const { kind, primaryAddress, linkUp, monitoredPrimaries } = reply
  switch (kind) {
    case 'primary':
      return `${label} is a primary`
    case 'replica':
      return `${label} is a replica of ${primaryAddress}${linkUp ? '' : ', which it cannot reach'}`
    case 'sentinel':
      return `${label} is a sentinel${monitoredPrimaries.length === 0 ? '' : ` of ${monitoredPrimaries.join(', ')}`}`
    case 'cluster':
      return `${label} is a Cluster node`
  }
}

interface RespondingNode {
  readonly label: string
  readonly info: NodeInfo
}

const isReplica = ({ info }: RespondingNode): boolean => info.kind === 'replica'
const isLinked = ({ info }: RespondingNode): boolean => info.kind === 'replica' && info.linkUp

function sharesData(primary: NodeInfo | undefined, replica: NodeInfo): boolean {
  return primary?.kind === 'primary' && replica.linkUp && primary.replicationIds[0] === replica.replicationIds[0]
}

function toContradiction(nodes: readonly ProbeResult[], reason: string): UnknownTopology {
  return { kind: 'contradiction', reason: `${reason}: ${nodes.map(formatProbeResult).join('; ')}` }
}

function tooFewReplies(nodes: readonly ProbeResult[], minReplies: number): UnknownTopology {
  const denied = nodes.filter(({ reply }) => reply instanceof ClientError && toStoreFailure(reply).kind === 'refused')
  const reason = nodes.length === 1 ? '' : `${minReplies} of ${nodes.length} nodes must respond: `
  // The failure is permanent only if the nodes that deny access are the cause: the rest would be too few even if all of them replied.
  const kind = nodes.length - denied.length < minReplies ? 'refused' : 'unreachable'
  const isInfoDenied = denied.some(({ reply }) => reply instanceof ClientError && isCommandDenied(reply))
  const hint = isInfoDenied ? '; INFO is required to detect the topology' : ''
  const needsPassword = denied.some(({ reply }) => reply instanceof ClientError && reply.replyCode === 'NOAUTH')
  const remedy = needsPassword ? '; add the password to the address, as in redis://:password@host:6379' : ''
  return { kind, reason: reason + nodes.map(formatProbeResult).join('; ') + hint + remedy }
}

/** Groups nodes that share a replication id or replicate from one another. The ids also link different spellings of one address. */
function groupByReplication(nodes: readonly RespondingNode[]): RespondingNode[][] {
  let groups: { keys: Set<string>; members: RespondingNode[] }[] = []
  for (const node of nodes) {
    const { replicationIds, primaryAddress } = node.info
    const keys = new Set([...replicationIds, node.label, ...(primaryAddress === undefined ? [] : [primaryAddress])])
    const joined = groups.filter((group) => [...keys].some((key) => group.keys.has(key)))
    groups = groups.filter((group) => !joined.includes(group))
    for (const group of joined) for (const key of group.keys) keys.add(key)
    groups.push({ keys, members: [...joined.flatMap(({ members }) => members), node] })
  }
  return groups.map(({ members }) => members)
}
