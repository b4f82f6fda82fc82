/** Decides what a list of nodes is, from what each of them says about itself. Only functions over data. */

import { majoritySize } from '../../../util/majority.js'
import { ClientError } from '../clients/client.js'
import { isAuthError, isCommandDenied } from '../clients/shared/library-errors.js'
import type { NodeInfo, ProbeResult } from './probe.js'

export type Topology =
  | { readonly kind: 'single' | 'quorum' | 'cluster' }
  /** `strangers`: a text about primaries that do not belong to the set. Undefined: there are none. */
  | { readonly kind: 'replicas'; readonly unrelatedPrimaries: string | undefined }
  /** `watches`: the names of the primaries that they watch. */
  | { readonly kind: 'sentinels'; readonly monitoredPrimaries: readonly string[] }

/** Why nothing was decided: the nodes do not fit together, too few can be reached, or they refuse us. */
export interface UnknownTopology {
  readonly kind: 'contradiction' | 'unreachable' | 'refused'
  readonly reason: string
}

export function isUnknownTopology(found: Topology | UnknownTopology): found is UnknownTopology {
  return found.kind === 'contradiction' || found.kind === 'unreachable' || found.kind === 'refused'
}

/**
 * Decides what the nodes are, if a majority has answered and agrees:
 *
 * - all sentinels, all of a Cluster, or one primary: that
 * - primaries whose data have nothing in common: independent servers
 * - a primary and replicas of its data: one set. Other primaries in the list are taken for former ones, if the set is a majority of the list
 *
 * @param least how many must have answered. Default: a majority
 */
export function classifyTopology(nodes: readonly ProbeResult[], least = majoritySize(nodes.length)): Topology | UnknownTopology {
  const answered = nodes.flatMap(({ label: describe, reply: answer }) =>
    answer instanceof ClientError ? [] : [{ label: describe, info: answer }],
  )
  if (answered.length < least) return tooFew(nodes, least)
  const no = (reason: string): UnknownTopology => ({
    kind: 'contradiction',
    reason: `${reason}: ${nodes.map(formatProbeResult).join('; ')}`,
  })
  for (const [kind, what] of [
    ['sentinel', 'sentinels'],
    ['cluster', 'nodes of a Cluster'],
  ] as const) {
    const some = answered.filter(({ info: report }) => report.kind === kind)
    if (some.length === 0) continue
    if (some.length < answered.length) return no(`must name only ${what}, or none`)
    if (kind === 'cluster') return { kind }
    return { kind: 'sentinels', monitoredPrimaries: [...new Set(some.flatMap(({ info: report }) => report.monitoredPrimaries))] }
  }
  const groups = groupsOf(answered)
  const main = groups.reduce((largest, group) => (group.length > largest.length ? group : largest))
  const isSet = ({ length }: readonly RespondingNode[]) => length > 1
  if (!answered.some(isReplica)) {
    if (!groups.some(isSet)) return { kind: nodes.length === 1 ? 'single' : 'quorum' }
    // Some share a history, so one may become the replica of another again. As a quorum they would then lose votes.
    if (groups.length > 1)
      return no('must name independent servers, and some of these were replicas of others before they became primaries')
  }
  if (nodes.length === 1) return no('names a replica without its primary')
  if (groups.filter((group) => group.some(isReplica)).some((group) => group !== main && group.some(isLinked))) {
    return no('must name one primary and its replicas: these replicate from different ones')
  }
  if (groups.length > 1 && main.length < least) return no('must name either independent servers, or one primary and its replicas')
  const hasPrimary = answered.some(({ info: report }) => report.kind === 'primary')
  const named = new Set(nodes.map(({ label: describe }) => describe))
  const missed = answered.every((node) => isLinked(node) || named.has(node.info.primaryAddress ?? ''))
  if (!hasPrimary && answered.length === nodes.length && missed) return no('names replicas without their primary')
  const strangers = groups.length === 1 ? undefined : no('must name either independent servers, or one primary and its replicas').reason
  return { kind: 'replicas', unrelatedPrimaries: strangers }
}

/**
 * Finds the primary of a set: the one that most replicas follow. If two have as many, the one that was promoted later. So a former primary
 * that nobody follows does not count while another one is followed.
 *
 * @returns its index; -1: no primary has answered
 */
export function findPrimaryIndex(nodes: readonly ProbeResult[]): number {
  const reports = nodes.map(({ reply: answer }) => (answer instanceof ClientError ? undefined : answer))
  const votes = new Map<number | string, number>()
  for (const replica of reports) {
    if (replica?.kind !== 'replica') continue
    const followed = nodes.findIndex(({ label: describe }, i) => describe === replica.primaryAddress || sharesData(reports[i], replica))
    const vote = followed === -1 ? (replica.primaryAddress ?? '') : followed
    votes.set(vote, (votes.get(vote) ?? 0) + 1)
  }
  const most = Math.max(0, ...votes.values())
  const best = reports.flatMap((report, i) => (report?.kind === 'primary' && (votes.get(i) ?? 0) === most ? [i] : []))
  const isLater = (a: number, b: number) => a === b || reports[a]?.replicationIds[1] === reports[b]?.replicationIds[0]
  return best.find((a) => best.every((b) => isLater(a, b))) ?? -1
}

/** Describes a node and its role, or its error: `10.0.0.1:6379 is a primary`. */
export function formatProbeResult({ label: describe, reply: answer }: ProbeResult): string {
  if (answer instanceof ClientError) return answer.message.includes(describe) ? answer.message : `${describe}: ${answer.message}`
  const { kind, primaryAddress: follows, linkUp, monitoredPrimaries: watches } = answer
  switch (kind) {
    case 'primary':
      return `${describe} is a primary`
    case 'replica':
      return `${describe} is a replica of ${follows}${linkUp ? '' : ', which it does not reach'}`
    case 'sentinel':
      return `${describe} is a sentinel${watches.length === 0 ? '' : ` of ${watches.join(', ')}`}`
    case 'cluster':
      return `${describe} is a node of a Cluster`
  }
}

interface RespondingNode {
  readonly label: string
  readonly info: NodeInfo
}

const isReplica = ({ info: report }: RespondingNode): boolean => report.kind === 'replica'
const isLinked = ({ info: report }: RespondingNode): boolean => report.kind === 'replica' && report.linkUp

function sharesData(primary: NodeInfo | undefined, replica: NodeInfo): boolean {
  return primary?.kind === 'primary' && replica.linkUp && primary.replicationIds[0] === replica.replicationIds[0]
}

function tooFew(nodes: readonly ProbeResult[], least: number): UnknownTopology {
  const refusals = nodes.filter(({ reply: answer }) => answer instanceof ClientError && (isAuthError(answer) || isCommandDenied(answer)))
  const reason = nodes.length === 1 ? '' : `${least} of ${nodes.length} nodes must answer: `
  // Refused only if the nodes that refuse us are the problem: the others would be too few, even if all of them answered.
  const kind = nodes.length - refusals.length < least ? 'refused' : 'unreachable'
  const asks = nodes.some(({ reply: answer }) => answer instanceof ClientError && isCommandDenied(answer))
    ? '; INFO tells what nodes are'
    : ''
  return { kind, reason: reason + nodes.map(formatProbeResult).join('; ') + asks }
}

/**
 * Groups nodes whose data have a common history, or of which one follows the other. Histories also help if one address is written in
 * several ways.
 */
function groupsOf(nodes: readonly RespondingNode[]): RespondingNode[][] {
  let groups: { keys: Set<string>; members: RespondingNode[] }[] = []
  for (const node of nodes) {
    const { replicationIds: histories, primaryAddress: follows } = node.info
    const keys = new Set([...histories, node.label, ...(follows === undefined ? [] : [follows])])
    const joined = groups.filter((group) => [...keys].some((key) => group.keys.has(key)))
    groups = groups.filter((group) => !joined.includes(group))
    for (const group of joined) for (const key of group.keys) keys.add(key)
    groups.push({ keys, members: [...joined.flatMap(({ members }) => members), node] })
  }
  return groups.map(({ members }) => members)
}
