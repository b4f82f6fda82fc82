/** Reads and writes a quorum node's voter record (`lua/mark-voter.lua`): whether the node may vote, and the leases in use. */

import { parseInteger, replyToString } from '../protocol/replies.js'
import { markVoter } from '../scripts.generated.js'

/** What a quarantine adds to a lease. Allows for server clock error, network latency, and the uptime's resolution of one second. */
export const MARGIN_MS = 1_000

/** The subset of RedisStore that sends plain commands. */
export interface CommandSender {
  command(args: readonly string[]): Promise<unknown>
}

/** A lease duration that a client may request. */
export interface AnnouncedLease {
  readonly leaseMs: number
  /** The time until all such leases have ended, unless they are announced again. Negative for 30 days after that. */
  readonly remainingMs: number
}

export interface VoterRecord {
  /**
   * - `present`: the record is current, and says from when the node may vote.
   * - `former`: the record is from before a restart, so the node may have lost grants.
   * - `blank`: there is no record. The node is new or has lost its data.
   * - `lost`: there is no record, and the node is known to have lost its data because a process still holds a lock there.
   */
  readonly state: 'present' | 'former' | 'blank' | 'lost'
  /** Identifies this record. It changes after each data loss. */
  readonly name: string
  /** The longest lease that was ever announced to the node. The scripts cap every quarantine by it, also those of 3.5.3. */
  readonly maxLeaseMs: number
  readonly leases: readonly AnnouncedLease[]
  /** How long the node has certainly granted nothing. 0 if unknown. */
  readonly idleMs: number
  readonly isQuarantined: boolean
  /** The names of all records that were blank at the same time, as written by a client. */
  readonly peers: readonly string[]
}

/** A client's decision about when a node may vote. */
export interface AdmissionDecision {
  /** The record on which the decision is based. The decision is ignored if the node's record has been replaced since. */
  readonly basedOn: VoterRecord
  /** How long the node must not vote, from now. If undefined, only `peers` is written, unless it is already set. */
  readonly quarantineMs?: number
  /** The names of the records that were blank at the same time. If empty, the decision is provisional and the node does not vote yet. */
  readonly peers: readonly string[]
}

/** Whether the node may vote, so that no holder relies on anything that it has lost. */
export function isVoting({ state, isQuarantined }: VoterRecord): boolean {
  return state === 'present' && !isQuarantined
}

/** Identifies a `present` record. A restart changes its name, and a flush its peers. */
export function getRecordId({ name, peers }: VoterRecord): string {
  return `${name} ${peers.join(' ')}`
}

/** Resolves to the node's voter record. A node without one records that it was found blank. */
export async function readVoterRecord(server: CommandSender, key: string): Promise<VoterRecord> {
  return writeVoterRecord(server, key, { maxLeaseMs: 0 })
}

/** Adds leases, and writes an optional decision. Resolves to the previous record, with the current peers. */
export async function writeVoterRecord(
  server: CommandSender,
  key: string,
  update: { maxLeaseMs: number; leases?: readonly AnnouncedLease[]; decision?: AdmissionDecision },
): Promise<VoterRecord> {
  const { maxLeaseMs, leases = [], decision } = update
  const added = leases.map(({ leaseMs, remainingMs }) => `${Math.ceil(leaseMs)}:${Math.ceil(remainingMs)}`).join(' ')
  const quarantine = decision?.quarantineMs === undefined ? '-' : String(Math.ceil(decision.quarantineMs))
  const args = [quarantine, String(maxLeaseMs), added, decision?.basedOn.name ?? '', decision?.peers.join(' ') ?? '']
  const [state, name, longest, idle, peers, known, quarantined] = (await server.command([
    'EVAL',
    markVoter,
    '1',
    key,
    ...args,
  ])) as unknown[]
  return {
    state: replyToString(state) as VoterRecord['state'],
    name: replyToString(name),
    maxLeaseMs: parseInteger(longest),
    leases: Array.from(replyToString(known).matchAll(/(\d+):(\S+)/g), ([, lease, remaining]) => ({
      leaseMs: Number(lease),
      remainingMs: Number(remaining),
    })),
    idleMs: parseInteger(idle),
    isQuarantined: parseInteger(quarantined) === 1,
    peers: replyToString(peers).split(' ').filter(Boolean),
  }
}

/** Whether the server syncs each write to disk before replying, and so loses nothing in a restart. */
export async function hasDurableWrites(server: CommandSender): Promise<boolean> {
  const info = await server.command(['INFO', 'persistence']).catch(() => '')
  if (!/^aof_enabled:1/m.test(String(info))) return false
  const setting = await server.command(['CONFIG', 'GET', 'appendfsync']).catch(() => '')
  // The reply is an array in RESP2 and an object in RESP3.
  return /\balways\b/.test(JSON.stringify(setting))
}
