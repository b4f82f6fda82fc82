/**
 * Decides which nodes of a quorum may vote. A node that has lost its data could grant a lock a second time, which would allow two
 * majorities. It is therefore quarantined until the longest lease that it may have granted has expired, as the Redlock description requires
 * ("Performance, crash recovery and fsync", redis.io). Each node stores this in its voter record, which this file writes and the scripts
 * read (`lua/includes/voter.lua`). `quarantine-reviewer.ts` later shortens a long quarantine to the leases that are still held.
 *
 * - *No record:* the node is new or has lost its data. The two cases are indistinguishable even if a majority has no records: some may have
 *   lost theirs, and the rest may never have been used. Such nodes are quarantined. Only if *no* node has a record are all new, and vote
 *   immediately. The first could lose its record again soon after, so none votes until a majority has records or knows its blank peers.
 * - *A record from an earlier run:* the node has restarted, possibly from an old snapshot. Only a node that syncs each write to disk before
 *   replying has certainly lost nothing.
 */

import { majoritySize } from '../../../util/majority.js'
import { type Clock, missedMs } from '../../../util/time/clock.js'
import { StoreFailure } from '../../store.js'
import { pollQuorum, type QuorumReplies } from './poll.js'
import { formatTimeFromNow, type QuorumNode } from './quorum-node.js'
import {
  type AdmissionDecision,
  type AnnouncedLease,
  hasDurableWrites,
  isVoting,
  MARGIN_MS,
  readVoterRecord,
  type VoterRecord,
  writeVoterRecord,
} from './voter-record.js'

/** Leases up to this duration need not be announced. */
const ASSUMED_MAX_LEASE_MS = 30_000

/** An announcement covers the leases that are requested within this time. */
const REANNOUNCE_MS = 3_600_000

/** The nodes assume twice that, which allows for a request that is delayed and for clock error. */
const ANNOUNCEMENT_TTL_MS = 2 * REANNOUNCE_MS

/** The first element of `peers` if every node of the quorum had no record. */
const ALL_NODES = 'all'

export class VoterAdmission {
  nodes: readonly QuorumNode[] = []
  private readonly admissions = new Map<QuorumNode, Promise<void>>()
  /** This locksmith's announcements of leases that may not have ended, except those that a later one covers. */
  private announcements: readonly { readonly leaseMs: number; readonly atMs: number }[] = []
  /** The announcement in flight. It is shared by all claims whose leases are no longer than its `leaseMs`. */
  private announcing: { readonly leaseMs: number; readonly done: Promise<void> } | undefined

  constructor(
    private readonly key: string,
    private readonly clock: Clock,
    /** Whether this locksmith holds locks. */
    private readonly isHolding: () => boolean = () => false,
    /** Called when this locksmith has decided on a node's quarantine. */
    private readonly onQuarantined: (node: QuorumNode, quarantineMs: number) => void = () => {},
  ) {}

  /** Announces to the nodes that leases of this duration will be requested. Returns undefined if they already know. */
  announceLease(leaseMs: number): Promise<void> | undefined {
    if (leaseMs <= ASSUMED_MAX_LEASE_MS) return undefined
    const nowMs = this.clock.now()
    const isRecent = (atMs: number) => nowMs - atMs + missedMs(this.clock, atMs) < REANNOUNCE_MS
    if (this.announcements.some((known) => leaseMs <= known.leaseMs && isRecent(known.atMs))) return undefined
    if (this.announcing !== undefined && leaseMs <= this.announcing.leaseMs) return this.announcing.done
    const done = this.announce(leaseMs, nowMs).finally(() => {
      if (this.announcing?.done === done) this.announcing = undefined
    })
    this.announcing = { leaseMs, done }
    return done
  }

  private async announce(leaseMs: number, nowMs: number): Promise<void> {
    const update = { maxLeaseMs: leaseMs, leases: [{ leaseMs, remainingMs: ANNOUNCEMENT_TTL_MS + leaseMs }] }
    const write = ({ store }: QuorumNode) => writeVoterRecord(store, this.key, update).then(() => true)
    const isMajority = (replies: QuorumReplies<boolean>) => replies.countReplies() >= majoritySize(this.nodes.length) || undefined
    await pollQuorum(this.nodes, write, isMajority)
    const kept = this.announcements.filter((known) => known.leaseMs > leaseMs && known.atMs + ANNOUNCEMENT_TTL_MS + known.leaseMs > nowMs)
    this.announcements = [...kept, { leaseMs, atMs: nowMs }]
  }

  /** The long leases that this locksmith may hold. */
  private get ownLeases(): AnnouncedLease[] {
    const nowMs = this.clock.now()
    return this.announcements
      .map(({ leaseMs, atMs }) => ({ leaseMs, remainingMs: atMs + ANNOUNCEMENT_TTL_MS + leaseMs - nowMs }))
      .filter(isInUse)
  }

  /** Gives a node a current voter record. Resolves once the record is written, even if it quarantines the node. */
  admit(node: QuorumNode): Promise<void> {
    let admission = this.admissions.get(node)
    if (admission === undefined) {
      admission = this.runAdmission(node).finally(() => this.admissions.delete(node))
      this.admissions.set(node, admission)
    }
    return admission
  }

  private async runAdmission(node: QuorumNode): Promise<void> {
    const index = this.nodes.indexOf(node)
    const ownRecord = await readVoterRecord(node.store, this.key)
    if (ownRecord.state === 'present') return
    const hasLostNothing = ownRecord.state === 'former' && (await hasDurableWrites(node.store))
    if (hasLostNothing) return this.writeDecision(node, { basedOn: ownRecord, quarantineMs: 0, peers: [ownRecord.name] })
    // This locksmith holds locks, so the node is not new. Record that on the node, for processes that cannot know it.
    if (ownRecord.state === 'blank' && this.isHolding())
      await this.writeDecision(node, { basedOn: ownRecord, quarantineMs: getLongestMs(this.ownLeases) + MARGIN_MS, peers: [] })
    // Read the other records only now, when they cover every lease that this node may have lost.
    const records = await this.readRecords(index)
    if (records.every(isBlank) && (await this.admitAllAsNew(index, records))) return
    // A different name means that another process has already written the record.
    if (records[index]?.name === ownRecord.name) await this.quarantine(index, records)
  }

  /** @param sources the records whose leases the node must know too, so that a majority still does */
  private async writeDecision({ store }: QuorumNode, decision: AdmissionDecision, sources: readonly VoterRecord[] = []): Promise<void> {
    const leases = [...this.ownLeases, ...sources.flatMap((record) => record.leases)]
    const maxLeaseMs = Math.max(getLongestMs(leases), ...sources.map((record) => record.maxLeaseMs))
    await writeVoterRecord(store, this.key, { maxLeaseMs, leases, decision })
  }

  /** Reads the voter records of all nodes. Waits for all of them, or for enough to determine the longest lease. */
  private readRecords(index: number): Promise<readonly (VoterRecord | undefined)[]> {
    return pollQuorum(
      this.nodes,
      ({ store }) => readVoterRecord(store, this.key),
      ({ pendingCount, values }) => {
        // Copy the array, because later replies modify it.
        const records = Array.from(values)
        const witnessCount = records.filter((record, i) => i !== index && hasRecord(record)).length
        const hasEnoughWitnesses = records[index] !== undefined && witnessCount >= this.minWitnesses
        return pendingCount === 0 || hasEnoughWitnesses ? records : undefined
      },
    )
  }

  /** How many other nodes must report the longest lease. Long leases are announced to a majority, so one of this many knows of them. */
  private get minWitnesses(): number {
    return this.nodes.length - majoritySize(this.nodes.length) + 1
  }

  /**
   * Admits all nodes immediately if all are new. Each is first given the list of peers while it is still blank, which proves that there was
   * a moment when none had a record. Returns false if a node has changed, is unreachable, or already has a different list.
   */
  private async admitAllAsNew(index: number, records: readonly VoterRecord[]): Promise<boolean> {
    const peers = [ALL_NODES, ...records.map(({ name }) => name).sort()]
    const updated = await this.writePeers(records, peers)
    // A concurrent admission has already written this node's record, so the state of the other nodes no longer matters.
    if (updated[index]?.state === 'present') return true
    if (!updated.every((record) => record?.peers.join() === peers.join() && record.state !== 'lost')) return false
    const writes = records.map((record, i) => this.writeDecision(this.nodes[i] as QuorumNode, { basedOn: record, quarantineMs: 0, peers }))
    // A node whose write fails now is still listed as a peer in the other records.
    for (const written of writes) written.catch(() => undefined)
    await writes[index]
    return true
  }

  /** Writes the list of blank peers to each node without a record. Resolves to the resulting records. */
  private writePeers(records: readonly (VoterRecord | undefined)[], peers: readonly string[]): Promise<(VoterRecord | undefined)[]> {
    const writes = records.map(async (record, i) => {
      if (record === undefined || hasRecord(record)) return undefined
      const { store } = this.nodes[i] as QuorumNode
      return writeVoterRecord(store, this.key, { maxLeaseMs: 0, decision: { basedOn: record, peers } }).catch(() => undefined)
    })
    return Promise.all(writes)
  }

  /** Quarantines a node until all leases that it may have lost have expired. @throws StoreFailure if that time cannot be determined */
  private async quarantine(index: number, records: readonly (VoterRecord | undefined)[]): Promise<void> {
    const [node, ownRecord] = [this.nodes[index] as QuorumNode, records[index] as VoterRecord]
    const majority = majoritySize(this.nodes.length)
    const witnesses = records.filter((record, i) => i !== index && hasRecord(record)) as VoterRecord[]
    const blankNames = records.flatMap((record) => (record === undefined || hasRecord(record) ? [] : record.name))
    const peerRecord = witnesses.find(({ peers }) => peers.includes(ownRecord.name))
    const isNew = peerRecord?.peers[0] === ALL_NODES && peerRecord.peers.length === this.nodes.length + 1
    // If a majority is or was blank, there may not be enough nodes left that know the longest lease.
    const wasMajorityBlank = blankNames.length >= majority || peerRecord !== undefined || ownRecord.peers.includes(ownRecord.name)
    if (witnesses.length < this.minWitnesses && !wasMajorityBlank)
      throwNoVote(node, `${this.minWitnesses} other servers report the longest lease that it may have lost`)
    const sources = records.filter((record) => record !== undefined)
    // A node that has restarted may have lost the latest announcements. Then a lease that seems to have ended may still be in use.
    // That lasts for its quarantine: otherwise, of two nodes that restart together, the first to be admitted would vouch for the other.
    const isCurrent = witnesses.filter(isVoting).length >= this.minWitnesses
    const leases = sources.flatMap((record) => record.leases).filter((lease) => !isCurrent || isInUse(lease))
    const maxLeaseMs = getLongestMs([...this.ownLeases, ...leases])
    const quarantineMs = isNew ? 0 : Math.max(0, maxLeaseMs + MARGIN_MS - ownRecord.idleMs)
    // Do not write the record yet. Once the missing nodes are reachable, all nodes may turn out to be new.
    if (witnesses.length === 0 && !hasRecord(ownRecord) && quarantineMs > 0) {
      throwNoVote(node, `${formatTimeFromNow(quarantineMs)}: it may have lost held locks. New servers vote once all are reachable`)
    }
    const peers = isNew ? peerRecord.peers : [...new Set([ownRecord.name, ...blankNames])]
    if (witnesses.length + 1 < majority && !isNew) {
      const updated = await this.writePeers(records, peers)
      const informedCount = updated.filter((record, i) => i !== index && record !== undefined && record.peers.length > 0).length
      if (witnesses.length + 1 + informedCount < majority) throwNoVote(node, 'a majority of the servers is reachable')
    }
    await this.writeDecision(node, { basedOn: ownRecord, quarantineMs, peers }, sources)
    this.onQuarantined(node, quarantineMs)
  }
}

function isInUse({ remainingMs }: AnnouncedLease): boolean {
  return remainingMs > 0
}

function getLongestMs(leases: readonly AnnouncedLease[]): number {
  return Math.max(ASSUMED_MAX_LEASE_MS, ...leases.map(({ leaseMs }) => leaseMs))
}

function throwNoVote(node: QuorumNode, until: string): never {
  throw new StoreFailure('unreachable', `${node.label}: NOVOTE until ${until}`)
}

function isBlank(record: VoterRecord | undefined): record is VoterRecord {
  return record?.state === 'blank'
}

function hasRecord(record: VoterRecord | undefined): boolean {
  return record?.state === 'present' || record?.state === 'former'
}
