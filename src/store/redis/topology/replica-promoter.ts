/**
 * Promotes a replica when the primary is gone and there are no sentinels. Only one process may do that at a time: the one with the votes of
 * a majority of the nodes. A process has a node's vote while it is the only subscriber of a channel there. This works on replicas, which
 * can't be written to, and a process that dies loses its votes. docs/internals/decisions.md says what this does not protect against.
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
  /** The channel for votes. */
  readonly channel: string
  /** How long the primary must have been away, in ms. */
  readonly promoteAfterMs: number
  readonly clock: Clock
  /** Called with a text for operators about what was done. */
  warn(message: string): void
}

/** The time limit for each step with one node. */
const STEP_MS = 1_000
/** After an attempt, wait for a random time up to this. */
const BACK_OFF_MS = 500
/** If two looks are further apart than this, nobody knows whether the primary was away in between. */
const LOOKS_APART_MS = 5_000

/** A node's vote. `held`: until the connection to the node is lost. */
interface PromotionVote {
  held: boolean
  release(): void
}

export class ReplicaPromoter {
  /** Why the last attempt has failed. Undefined: it did not, or another process was faster. */
  lastError: ClientError | undefined
  private awaySinceMs: number | undefined
  private lookedAtMs = Number.NEGATIVE_INFINITY
  private notBeforeMs = Number.NEGATIVE_INFINITY
  private busy = false
  private closed = false
  /** Sorted by address, so that two processes meet at the first node, and not after each has half of the votes. */
  private readonly voters: readonly ReplicaSetNode[]

  constructor(private readonly options: ReplicaPromoterOptions) {
    this.voters = [...options.nodes].sort((a, b) => (a.label < b.label ? -1 : 1))
  }

  /** Looks at the nodes' answers. If necessary, promotes a replica or brings back former primaries, in the background. */
  onProbeResults(asked: readonly ProbeResult[]): void {
    const nowMs = this.options.clock.now()
    if (nowMs - this.lookedAtMs > LOOKS_APART_MS) this.awaySinceMs = undefined
    this.lookedAtMs = nowMs
    const primary = asked[findPrimaryIndex(asked)]
    if (primary !== undefined) {
      this.awaySinceMs = undefined
      if (findDetachedNodes(asked, primary).length > 0 && nowMs >= this.notBeforeMs) this.run((isElected) => this.gather(isElected))
      return
    }
    if (!hasMajority(asked)) {
      this.awaySinceMs = undefined
      return
    }
    this.awaySinceMs ??= nowMs
    if (nowMs - this.awaySinceMs >= this.options.promoteAfterMs && nowMs >= this.notBeforeMs)
      this.run((isElected) => this.promote(isElected))
  }

  close(): void {
    this.closed = true
  }

  private run(work: (isElected: () => boolean) => Promise<void>): void {
    if (this.busy || this.closed) return
    this.busy = true
    this.lastError = undefined
    void this.stand(work)
      .catch((error) => {
        this.lastError = toClientError(error)
      })
      .finally(() => {
        this.busy = false
        this.notBeforeMs = this.options.clock.now() + BACK_OFF_MS * Math.random()
      })
  }

  /**
   * Takes votes, and does the work with a majority of them. All kinds of work need the votes. Otherwise one process could make the old
   * primary a replica of the new one, while another does the opposite.
   */
  private async stand(work: (isElected: () => boolean) => Promise<void>): Promise<void> {
    const votes: PromotionVote[] = []
    try {
      for (const node of this.voters) {
        const vote = await this.takeVote(node)
        // Another process was faster.
        if (vote === 'taken') return
        if (vote !== undefined) votes.push(vote)
      }
      const isElected = () => !this.closed && votes.filter(({ held }) => held).length >= majoritySize(this.voters.length)
      if (isElected()) await work(isElected)
    } finally {
      for (const vote of votes) vote.release()
    }
  }

  /** Takes a node's vote. `taken`: another process has it. Undefined: the node does not answer. */
  private async takeVote({ client }: ReplicaSetNode): Promise<PromotionVote | 'taken' | undefined> {
    const { channel, clock } = this.options
    const vote: PromotionVote = { held: true, release: () => {} }
    const lose = () => {
      vote.held = false
    }
    const unwatch = client.watch({ up: () => {}, down: lose })
    try {
      await withReplyTimeout(STEP_MS, clock, client.whenOpen())
      const subscribing = client.subscribe(channel, { message: () => {}, restored: lose })
      vote.release = () => {
        unwatch()
        // The subscription may still be confirmed after this.
        void subscribing.then((unsubscribe) => unsubscribe()).catch(() => {})
      }
      await withReplyTimeout(STEP_MS, clock, subscribing)
      const count = await withReplyTimeout(STEP_MS, clock, client.command(['PUBSUB', 'NUMSUB', channel]))
      if (vote.held && Array.isArray(count) && Number(count[1]) === 1) return vote
      vote.release()
      return vote.held ? 'taken' : undefined
    } catch (error) {
      vote.release()
      unwatch()
      const plain = toClientError(error)
      if (plain.code === 'REPLY') throw plain
      return undefined
    }
  }

  /** Promotes a replica, if there is still no primary after the votes were taken, and the replicas don't reach the old one either. */
  private async promote(isElected: () => boolean): Promise<void> {
    const { nodes, clock } = this.options
    const asked = await this.askAgain()
    if (findPrimaryIndex(asked) !== -1 || !hasMajority(asked)) return
    const chosen = choosePromotionCandidate(asked)
    if (chosen === undefined || !isElected()) return
    const { client, label: describe } = nodes.find((node) => node.label === chosen.label) as ReplicaSetNode
    // It may be a primary already, which nobody follows: another process has promoted it and then died.
    if (reportOf(chosen)?.kind === 'replica') {
      await withReplyTimeout(STEP_MS, clock, client.command(['REPLICAOF', 'NO', 'ONE']))
      await withReplyTimeout(STEP_MS, clock, client.command(['CONFIG', 'REWRITE'])).catch(() => {})
    }
    this.options.warn(`the primary was away, and ${describe} was made the primary in its place`)
    const others = asked.filter((one) => one !== chosen && reportOf(one)?.kind === 'replica')
    await this.follow(others, describe)
  }

  /** Makes nodes follow the primary that were away when it was promoted. */
  private async gather(isElected: () => boolean): Promise<void> {
    const asked = await this.askAgain()
    const primary = asked[findPrimaryIndex(asked)]
    const lost = primary === undefined ? [] : findDetachedNodes(asked, primary)
    if (primary === undefined || lost.length === 0 || !isElected()) return
    await this.follow(lost, primary.label)
    const names = lost.map(({ label: describe }) => describe).join(', ')
    this.options.warn(`${names} came back, and was made a replica of ${primary.label}`)
  }

  /** Asks all nodes again, because another process may have changed them before we had the votes. */
  private askAgain(): Promise<ProbeResult[]> {
    const { nodes, clock } = this.options
    return probeNodes(nodes, { timeoutMs: STEP_MS, graceMs: 0, clock, isSufficient: () => false })
  }

  private async follow(others: readonly ProbeResult[], primary: string): Promise<void> {
    const { nodes, clock } = this.options
    const { host = '', port = '' } = parseHostPort(primary) ?? {}
    await Promise.all(
      others.map(async ({ label: describe }) => {
        const { client } = nodes.find((node) => node.label === describe) as ReplicaSetNode
        await withReplyTimeout(STEP_MS, clock, client.command(['REPLICAOF', host, String(port)]))
        // So that the node remembers it after a restart. Fails if the server has no configuration file.
        await withReplyTimeout(STEP_MS, clock, client.command(['CONFIG', 'REWRITE'])).catch(() => {})
      }),
    )
  }
}

const reportOf = ({ reply: answer }: ProbeResult): NodeInfo | undefined => (answer instanceof ClientError ? undefined : answer)

function hasMajority(asked: readonly ProbeResult[]): boolean {
  return asked.filter((one) => reportOf(one) !== undefined).length >= majoritySize(asked.length)
}

/** Chooses the node that is to be the primary. Undefined: there is none, or a replica still reaches the old primary. */
export function choosePromotionCandidate(asked: readonly ProbeResult[]): ProbeResult | undefined {
  const replicas = asked.filter((one) => reportOf(one)?.kind === 'replica')
  // A replica may follow another replica, even in a circle. That does not count as reaching a primary.
  const isReplica = (address: string | undefined) => replicas.some(({ label: describe }) => describe === address)
  const reachesPrimary = (one: ProbeResult) => reportOf(one)?.linkUp && !isReplica(reportOf(one)?.primaryAddress)
  if (replicas.length === 0 || replicas.some(reachesPrimary)) return undefined
  const histories = replicas.map((one) => reportOf(one)?.replicationIds[0])
  const common = mostCommon(histories)
  const promoted = asked.find((one) => reportOf(one)?.kind === 'primary' && reportOf(one)?.replicationIds[1] === common)
  if (promoted !== undefined) return promoted
  const able = replicas.filter((one) => reportOf(one)?.replicationIds[0] === common && reportOf(one)?.promotable)
  const offsetOf = (one: ProbeResult) => reportOf(one)?.offset ?? -1
  return able.sort((a, b) => offsetOf(b) - offsetOf(a) || (a.label < b.label ? -1 : 1))[0]
}

/** The nodes that should follow the primary but don't: former primaries, and replicas of a primary that is gone. */
export function findDetachedNodes(asked: readonly ProbeResult[], primary: ProbeResult): ProbeResult[] {
  const followers = asked.filter((one) => reportOf(one)?.primaryAddress === primary.label)
  // Only if a majority follows the primary already. Then all processes agree on it.
  if (followers.length + 1 < majoritySize(asked.length)) return []
  return asked.filter((one) => {
    const report = reportOf(one)
    if (one === primary || report === undefined) return false
    if (report.kind === 'primary') return true
    return (
      report.kind === 'replica' &&
      !report.linkUp &&
      asked.some(({ label: describe }) => describe !== primary.label && describe === report.primaryAddress)
    )
  })
}

function mostCommon<T>(items: readonly T[]): T | undefined {
  const count = (item: T) => items.filter((other) => other === item).length
  return [...items].sort((a, b) => count(b) - count(a))[0]
}
