/**
 * Promotes a replica when the primary is down and there are no sentinels. Only the process that holds the votes of a majority of nodes may
 * do so. A process holds a node's vote while it is the only subscriber of a channel on that node. This works on read-only replicas, and a
 * process that dies loses its votes. docs/internals/decisions.md lists the failures that this does not protect against.
 */

import { majoritySize } from '../../../util/majority.js'
import type { Clock } from '../../../util/time/clock.js'
import { ClientError } from '../clients/client.js'
import { toClientError } from '../clients/shared/library-errors.js'
import { withReplyTimeout } from '../clients/shared/reply-timeout.js'
import { parseHostPort } from '../options/targets.js'
import { findPrimaryIndex } from './classify.js'
import { type NodeInfo, type ProbeResult, probeNodes, type ReplicaSetNode } from './probe.js'

export interface ReplicaPromoterOptions {
  readonly nodes: readonly ReplicaSetNode[]
  readonly channel: string
  /** How long the primary must have been unreachable. */
  readonly promoteAfterMs: number
  readonly clock: Clock
  /** Reports each role change to the operator. */
  warn(message: string): void
}

/** The timeout of each request to a node. */
const STEP_TIMEOUT_MS = 1_000
/** The delay after an attempt is random, up to this value. */
const MAX_BACKOFF_MS = 500
/** If two probes are further apart than this, the primary may have been reachable between them. */
const MAX_PROBE_GAP_MS = 5_000

/** A node's vote. `held` becomes false when the connection to the node is lost. */
interface PromotionVote {
  held: boolean
  release(): void
}

export class ReplicaPromoter {
  /** Why the last attempt failed. Undefined if it succeeded or another process won the election. */
  lastError: ClientError | undefined
  private downSinceMs: number | undefined
  private probedAtMs = Number.NEGATIVE_INFINITY
  private notBeforeMs = Number.NEGATIVE_INFINITY
  private busy = false
  private closed = false
  /** Sorted by address, so that two processes collide at the first node instead of each taking half of the votes. */
  private readonly voters: readonly ReplicaSetNode[]

  constructor(private readonly options: ReplicaPromoterOptions) {
    this.voters = [...options.nodes].sort((a, b) => (a.label < b.label ? -1 : 1))
  }

  /** Evaluates a probe of all nodes. If necessary, promotes a replica or reattaches former primaries in the background. */
  onProbeResults(results: readonly ProbeResult[]): void {
    const nowMs = this.options.clock.now()
    if (nowMs - this.probedAtMs > MAX_PROBE_GAP_MS) this.downSinceMs = undefined
    this.probedAtMs = nowMs
    const primary = results[findPrimaryIndex(results)]
    if (primary !== undefined) {
      this.downSinceMs = undefined
      if (findDetachedNodes(results, primary).length > 0 && nowMs >= this.notBeforeMs)
        this.run((isElected) => this.reattachNodes(isElected))
      return
    }
    if (!hasMajority(results)) {
      this.downSinceMs = undefined
      return
    }
    this.downSinceMs ??= nowMs
    if (nowMs - this.downSinceMs >= this.options.promoteAfterMs && nowMs >= this.notBeforeMs)
      this.run((isElected) => this.promote(isElected))
  }

  close(): void {
    this.closed = true
  }

  private run(work: (isElected: () => boolean) => Promise<void>): void {
    if (this.busy || this.closed) return
    this.busy = true
    this.lastError = undefined
    void this.runIfElected(work)
      .catch((error) => {
        this.lastError = toClientError(error)
      })
      .finally(() => {
        this.busy = false
        this.notBeforeMs = this.options.clock.now() + MAX_BACKOFF_MS * Math.random()
      })
  }

  /**
   * Collects votes, and runs `work` if they are a majority. Every role change needs the votes. Otherwise one process could make the old
   * primary a replica of the new one while another does the opposite.
   */
  private async runIfElected(work: (isElected: () => boolean) => Promise<void>): Promise<void> {
    const votes: PromotionVote[] = []
    try {
      for (const node of this.voters) {
        const vote = await this.takeVote(node)
        // Another process won the election.
        if (vote === 'taken') return
        if (vote !== undefined) votes.push(vote)
      }
      const isElected = () => !this.closed && votes.filter(({ held }) => held).length >= majoritySize(this.voters.length)
      if (isElected()) await work(isElected)
    } finally {
      for (const vote of votes) vote.release()
    }
  }

  /** Takes a node's vote. Resolves to `taken` if another process holds it, and to undefined if the node does not reply. */
  private async takeVote({ client }: ReplicaSetNode): Promise<PromotionVote | 'taken' | undefined> {
    const { channel, clock } = this.options
    const vote: PromotionVote = { held: true, release: () => {} }
    const lose = () => {
      vote.held = false
    }
    const unwatch = client.watch({ up: () => {}, down: lose })
    try {
      await withReplyTimeout(STEP_TIMEOUT_MS, clock, client.whenOpen())
      const subscribing = client.subscribe(channel, { message: () => {}, restored: lose })
      vote.release = () => {
        unwatch()
        // The subscription may be confirmed only after the vote is released.
        void subscribing.then((unsubscribe) => unsubscribe()).catch(() => {})
      }
      await withReplyTimeout(STEP_TIMEOUT_MS, clock, subscribing)
      const count = await withReplyTimeout(STEP_TIMEOUT_MS, clock, client.command(['PUBSUB', 'NUMSUB', channel]))
      if (vote.held && Array.isArray(count) && Number(count[1]) === 1) return vote
      vote.release()
      return vote.held ? 'taken' : undefined
    } catch (error) {
      vote.release()
      unwatch()
      const clientError = toClientError(error)
      if (clientError.code === 'REPLY') throw clientError
      return undefined
    }
  }

  /** Promotes a replica if there is still no primary after the election, and the replicas cannot reach the old primary either. */
  private async promote(isElected: () => boolean): Promise<void> {
    const results = await this.probeAll()
    if (findPrimaryIndex(results) !== -1 || !hasMajority(results)) return
    const candidate = choosePromotionCandidate(results)
    if (candidate === undefined || !isElected()) return
    const { label } = candidate
    // The candidate may already be a primary without replicas, if another process promoted it and then died.
    if (getInfo(candidate)?.kind === 'replica') await this.replicaOf(label, 'NO', 'ONE')
    this.options.warn(`The Redis primary was unreachable, so ${label} was promoted to primary`)
    const others = results.filter((result) => result !== candidate && getInfo(result)?.kind === 'replica')
    await this.replicateFrom(others, label)
  }

  /** Makes nodes that were unreachable during the promotion replicate from the new primary. */
  private async reattachNodes(isElected: () => boolean): Promise<void> {
    const results = await this.probeAll()
    const primary = results[findPrimaryIndex(results)]
    const detached = primary === undefined ? [] : findDetachedNodes(results, primary)
    if (primary === undefined || detached.length === 0 || !isElected()) return
    await this.replicateFrom(detached, primary.label)
    const names = detached.map(({ label }) => label).join(', ')
    this.options.warn(`Reconfigured ${names}, now reachable again, to replicate from ${primary.label}`)
  }

  /** Probes all nodes again, because another process may have changed their roles before the election. */
  private probeAll(): Promise<ProbeResult[]> {
    const { nodes, clock } = this.options
    return probeNodes(nodes, { timeoutMs: STEP_TIMEOUT_MS, graceMs: 0, clock, isSufficient: () => false })
  }

  private async replicateFrom(others: readonly ProbeResult[], primary: string): Promise<void> {
    const { host = '', port = '' } = parseHostPort(primary) ?? {}
    await Promise.all(others.map(({ label }) => this.replicaOf(label, host, String(port))))
  }

  private async replicaOf(label: string, ...args: string[]): Promise<void> {
    const { nodes, clock } = this.options
    const { client } = nodes.find((node) => node.label === label) as ReplicaSetNode
    await withReplyTimeout(STEP_TIMEOUT_MS, clock, client.command(['REPLICAOF', ...args]))
    // Persist the role across restarts. This fails if the server has no configuration file.
    await withReplyTimeout(STEP_TIMEOUT_MS, clock, client.command(['CONFIG', 'REWRITE'])).catch(() => {})
  }
}

const getInfo = ({ reply }: ProbeResult): NodeInfo | undefined => (reply instanceof ClientError ? undefined : reply)

function hasMajority(results: readonly ProbeResult[]): boolean {
  return results.filter((result) => getInfo(result) !== undefined).length >= majoritySize(results.length)
}

/** Chooses the node to promote. Returns undefined if there is no candidate, or if a replica still reaches the old primary. */
export function choosePromotionCandidate(results: readonly ProbeResult[]): ProbeResult | undefined {
  const replicas = results.filter((result) => getInfo(result)?.kind === 'replica')
  // A replica may replicate from another replica, even in a cycle. That does not count as reaching a primary.
  const isReplica = (address: string | undefined) => replicas.some(({ label }) => label === address)
  const reachesPrimary = (result: ProbeResult) => getInfo(result)?.linkUp && !isReplica(getInfo(result)?.primaryAddress)
  if (replicas.length === 0 || replicas.some(reachesPrimary)) return undefined
  const replicationIds = replicas.map((result) => getInfo(result)?.replicationIds[0])
  const commonId = mostCommon(replicationIds)
  const promoted = results.find((result) => getInfo(result)?.kind === 'primary' && getInfo(result)?.replicationIds[1] === commonId)
  if (promoted !== undefined) return promoted
  const eligible = replicas.filter((result) => getInfo(result)?.replicationIds[0] === commonId && getInfo(result)?.promotable)
  const getOffset = (result: ProbeResult) => getInfo(result)?.offset ?? -1
  return eligible.sort((a, b) => getOffset(b) - getOffset(a) || (a.label < b.label ? -1 : 1))[0]
}

/** Returns the nodes that should replicate from the primary but do not: former primaries, and replicas of a primary that is down. */
export function findDetachedNodes(results: readonly ProbeResult[], primary: ProbeResult): ProbeResult[] {
  const followers = results.filter((result) => getInfo(result)?.primaryAddress === primary.label)
  // Require that the primary and its replicas are already a majority, so that all processes agree on the primary.
  if (followers.length + 1 < majoritySize(results.length)) return []
  return results.filter((result) => {
    const info = getInfo(result)
    if (result === primary || info === undefined) return false
    if (info.kind === 'primary') return true
    return info.kind === 'replica' && !info.linkUp && results.some(({ label }) => label !== primary.label && label === info.primaryAddress)
  })
}

function mostCommon<T>(items: readonly T[]): T | undefined {
  const count = (item: T) => items.filter((other) => other === item).length
  return [...items].sort((a, b) => count(b) - count(a))[0]
}
