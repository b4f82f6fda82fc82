/**
 * Decides which servers of a quorum may vote. A server that has lost its data could grant a lock a second time, and there could be two
 * majorities. So it must not vote until the longest lease that it may have granted is over, as the description of Redlock asks
 * ("Performance, crash recovery and fsync", redis.io). Each server has a mark that tells this. The scripts read it
 * (`lua/includes/voter.lua`), and this file writes it.
 *
 * - *No mark:* the server has lost its data, or is new. Nobody can tell which, even if a majority has no marks: some may have lost theirs,
 *   and the others may never have been used. So they must wait. Only if *no* server has a mark, all are new and vote at once. The first of
 *   them could lose its mark again soon after. So no server votes before a majority has marks, or was told that the others will get theirs.
 * - *The mark of a former run:* the server was restarted, perhaps with an old snapshot. Only a server that writes each change to disk
 *   before it answers has certainly forgotten nothing.
 */

import { majoritySize } from '../../../util/majority.js'
import type { Clock } from '../../../util/time/clock.js'
import { StoreFailure } from '../../store.js'
import { pollQuorum, type QuorumReplies } from './poll.js'
import { formatTimeFromNow, type QuorumNode } from './quorum-node.js'
import { type AdmissionDecision, hasDurableWrites, readVoterRecord, type VoterRecord, writeVoterRecord } from './voter-record.js'

/** Leases up to this length need not be announced. */
const USUAL_LEASE_MS = 30_000

/** Announcements are repeated after this time, long before a server forgets them. */
const ANNOUNCE_AGAIN_MS = 24 * 3_600_000

/** A margin for errors of a server's clock, for the way of its answer, and for its uptime, which is in whole seconds. */
const MARGIN_MS = 1_000

/** Stands before the names of servers without marks, if these were all servers. */
const ALL = 'all'

export class VoterAdmission {
  voters: readonly QuorumNode[] = []
  private readonly admissions = new Map<QuorumNode, Promise<void>>()
  private announcedMs = USUAL_LEASE_MS
  private announcedAtMs = Number.NEGATIVE_INFINITY
  /** The announcement that is under way, for all claims whose leases are no longer than that. */
  private announcing: { readonly leaseMs: number; readonly done: Promise<void> } | undefined

  constructor(
    private readonly key: string,
    private readonly clock: Clock,
    /** Whether this locksmith holds locks. */
    private readonly isHolding: () => boolean = () => false,
  ) {}

  /** Tells the servers that leases of this length will be asked for. Undefined: they know already. */
  announceLease(leaseMs: number): Promise<void> | undefined {
    const nowMs = this.clock.now()
    const isKnown = leaseMs <= this.announcedMs && (leaseMs <= USUAL_LEASE_MS || nowMs - this.announcedAtMs < ANNOUNCE_AGAIN_MS)
    if (isKnown) return undefined
    if (this.announcing !== undefined && leaseMs <= this.announcing.leaseMs) return this.announcing.done
    const done = this.write(leaseMs, nowMs).finally(() => {
      if (this.announcing?.done === done) this.announcing = undefined
    })
    this.announcing = { leaseMs, done }
    return done
  }

  private async write(leaseMs: number, nowMs: number): Promise<void> {
    const write = ({ store }: QuorumNode) => writeVoterRecord(store, this.key, { maxLeaseMs: leaseMs }).then(() => true)
    const isMajority = (returns: QuorumReplies<boolean>) => returns.countReplies() >= majoritySize(this.voters.length) || undefined
    await pollQuorum(this.voters, write, isMajority)
    this.announcedMs = Math.max(this.announcedMs, leaseMs)
    this.announcedAtMs = nowMs
  }

  /** Gives a server without a mark one. Resolves when it has it, even if the mark says that the server must not vote yet. */
  admit(voter: QuorumNode): Promise<void> {
    let admission = this.admissions.get(voter)
    if (admission === undefined) {
      admission = this.examine(voter).finally(() => this.admissions.delete(voter))
      this.admissions.set(voter, admission)
    }
    return admission
  }

  private async examine(voter: QuorumNode): Promise<void> {
    const index = this.voters.indexOf(voter)
    const mine = await readVoterRecord(voter.store, this.key)
    if (mine.state === 'present') return
    const forgotNothing = mine.state === 'former' && (await hasDurableWrites(voter.store))
    if (forgotNothing) return this.mark(voter, { basedOn: mine, quarantineMs: 0, peers: [mine.name] })
    // We hold locks, so the server is not new. Note that there, for processes that know less.
    if (mine.state === 'blank' && this.isHolding())
      await this.mark(voter, { basedOn: mine, quarantineMs: this.announcedMs + MARGIN_MS, peers: [] })
    // Ask the others only now. By this time they know of all leases that the server may have forgotten.
    const seen = await this.look(index)
    if (seen.every(isBlank) && (await this.begin(index, seen))) return
    // Otherwise another process has given it a mark.
    if (seen[index]?.name === mine.name) await this.sitOut(index, seen)
  }

  private async mark({ store }: QuorumNode, verdict: AdmissionDecision, longestMs = this.announcedMs): Promise<void> {
    await writeVoterRecord(store, this.key, { maxLeaseMs: longestMs, decision: verdict })
  }

  /** Reads the notes of all servers. Waits for all, or for as many as are needed to know how long leases may be. */
  private look(index: number): Promise<readonly (VoterRecord | undefined)[]> {
    return pollQuorum(
      this.voters,
      ({ store }) => readVoterRecord(store, this.key),
      ({ pendingCount: open, values }) => {
        // A copy, because later answers change the original.
        const seen = Array.from(values)
        const telling = seen.filter((memory, i) => i !== index && remembers(memory)).length
        const canTell = seen[index] !== undefined && telling >= this.witnesses
        return open === 0 || canTell ? seen : undefined
      },
    )
  }

  /** How many other servers must tell how long leases may be. Long leases were announced to a majority, so one of so many knows of them. */
  private get witnesses(): number {
    return this.voters.length - majoritySize(this.voters.length) + 1
  }

  /**
   * Lets all servers vote at once, if all are new. For that, each is told so while it still has no mark: then there was a moment at which
   * none had one. False: a server has changed, can't be reached, or was told something else before.
   */
  private async begin(index: number, all: readonly VoterRecord[]): Promise<boolean> {
    const peers = [ALL, ...all.map(({ name }) => name).sort()]
    const told = await this.tell(all, peers)
    if (!told.every((memory) => memory?.peers.join() === peers.join() && memory.state !== 'lost')) return false
    const marks = all.map((of, i) => this.mark(this.voters[i] as QuorumNode, { basedOn: of, quarantineMs: 0, peers }))
    // A server that does not get its mark now is listed in those of the others.
    for (const written of marks) written.catch(() => undefined)
    await marks[index]
    return true
  }

  /** Tells servers without a mark which others have none. Resolves to what each knows then. */
  private tell(seen: readonly (VoterRecord | undefined)[], peers: readonly string[]): Promise<(VoterRecord | undefined)[]> {
    const telling = seen.map(async (of, i) => {
      if (of === undefined || remembers(of)) return undefined
      const { store } = this.voters[i] as QuorumNode
      return writeVoterRecord(store, this.key, { maxLeaseMs: 0, decision: { basedOn: of, peers } }).catch(() => undefined)
    })
    return Promise.all(telling)
  }

  /** Keeps a server from voting until all leases are over that it may have forgotten. @throws StoreFailure nobody can tell how long that is */
  private async sitOut(index: number, seen: readonly (VoterRecord | undefined)[]): Promise<void> {
    const [voter, mine] = [this.voters[index] as QuorumNode, seen[index] as VoterRecord]
    const majority = majoritySize(this.voters.length)
    const others = seen.filter((memory, i) => i !== index && remembers(memory)) as VoterRecord[]
    const blank = seen.flatMap((memory) => (memory === undefined || remembers(memory) ? [] : memory.name))
    const founder = others.find(({ peers }) => peers.includes(mine.name))
    const isNew = founder?.peers[0] === ALL && founder.peers.length === this.voters.length + 1
    // If a majority has no marks, or had none, there may be no more servers that could tell.
    const wasMajority = blank.length >= majority || founder !== undefined || mine.peers.includes(mine.name)
    if (others.length < this.witnesses && !wasMajority)
      refuse(voter, `${this.witnesses} other servers tell how long the leases may be that it has forgotten`)
    const longestMs = Math.max(this.announcedMs, ...seen.map((memory) => memory?.maxLeaseMs ?? 0))
    const leftMs = isNew ? 0 : Math.max(0, longestMs + MARGIN_MS - mine.idleMs)
    // Do not mark it yet. When the missing servers can be asked, it may turn out that all are new.
    if (others.length === 0 && !remembers(mine) && leftMs > 0) {
      refuse(voter, `${formatTimeFromNow(leftMs)}: it may have forgotten locks that are held; new servers vote as soon as all can be asked`)
    }
    const peers = isNew ? founder.peers : [...new Set([mine.name, ...blank])]
    if (others.length + 1 < majority && !isNew) {
      const told = await this.tell(seen, peers)
      const knowing = told.filter((memory, i) => i !== index && memory !== undefined && memory.peers.length > 0).length
      if (others.length + 1 + knowing < majority) refuse(voter, 'a majority can be told of it')
    }
    await this.mark(voter, { basedOn: mine, quarantineMs: leftMs, peers }, longestMs)
  }
}

function refuse(voter: QuorumNode, until: string): never {
  throw new StoreFailure('unreachable', `${voter.label}: NOVOTE until ${until}`)
}

function isBlank(memory: VoterRecord | undefined): memory is VoterRecord {
  return memory?.state === 'blank'
}

function remembers(memory: VoterRecord | undefined): boolean {
  return memory?.state === 'present' || memory?.state === 'former'
}
