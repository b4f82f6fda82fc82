/** Reads and writes what each server of a quorum notes about itself: whether it may vote, and how long its leases may be. */

import { parseInteger, replyToString } from '../protocol/replies.js'
import { markVoter } from '../scripts.generated.js'

/** A server forgets its notes if no quorum has used it for this long. */
const REMEMBER_MS = 30 * 24 * 3_600_000

/** The part of a store that is needed here. */
interface CommandSender {
  command(args: readonly string[]): Promise<unknown>
}

export interface VoterRecord {
  /**
   * - `present`: the server knows from when on it may vote.
   * - `former`: the same, but the server was restarted since, and may have forgotten grants.
   * - `blank`: it has no notes. It has lost them, or is new.
   * - `lost`: it has lost them, because somebody still holds a lock there.
   */
  readonly state: 'present' | 'former' | 'blank' | 'lost'
  /** A name for these notes. After a loss they get another one. */
  readonly name: string
  /** The longest lease that it may have granted, as far as it knows. */
  readonly maxLeaseMs: number
  /** For how long it has certainly granted nothing. 0: not known. */
  readonly idleMs: number
  /** The names of all servers' notes that were blank at the same time, as it was told. */
  readonly peers: readonly string[]
}

/** What somebody has decided about a server. */
export interface AdmissionDecision {
  /** The notes on which the decision relies. If the server has others by now, nothing changes. */
  readonly basedOn: VoterRecord
  /** For how long it must not vote, from now. Undefined: it is only told of its peers, if it does not know them. */
  readonly quarantineMs?: number
  /** The names of notes that were blank at the same time. Empty: the decision is not final, and the server does not vote yet. */
  readonly peers: readonly string[]
}

/** Resolves to the server's notes. If it has none, it notes that it was asked. */
export async function readVoterRecord(server: CommandSender, key: string): Promise<VoterRecord> {
  return writeVoterRecord(server, key, { maxLeaseMs: 0 })
}

/** Notes how long leases may be, and a verdict. Resolves to the server's notes before that, with its present peers. */
export async function writeVoterRecord(
  server: CommandSender,
  key: string,
  taken: { maxLeaseMs: number; decision?: AdmissionDecision },
): Promise<VoterRecord> {
  const { maxLeaseMs: longestMs, decision: verdict } = taken
  const sitOut = verdict?.quarantineMs === undefined ? '-' : String(Math.ceil(verdict.quarantineMs))
  const conclusion = [sitOut, String(longestMs), String(REMEMBER_MS), verdict?.basedOn.name ?? '', verdict?.peers.join(' ') ?? '']
  const [state, name, longest, idle, peers] = (await server.command(['EVAL', markVoter, '1', key, ...conclusion])) as unknown[]
  return {
    state: replyToString(state) as VoterRecord['state'],
    name: replyToString(name),
    maxLeaseMs: parseInteger(longest),
    idleMs: parseInteger(idle),
    peers: replyToString(peers).split(' ').filter(Boolean),
  }
}

/** Whether the server forgets nothing in a restart, because it writes each change to disk before it answers. */
export async function hasDurableWrites(server: CommandSender): Promise<boolean> {
  const info = await server.command(['INFO', 'persistence']).catch(() => '')
  if (!/^aof_enabled:1/m.test(String(info))) return false
  const setting = await server.command(['CONFIG', 'GET', 'appendfsync']).catch(() => '')
  // An array or an object, depending on the protocol's version.
  return /\balways\b/.test(JSON.stringify(setting))
}
