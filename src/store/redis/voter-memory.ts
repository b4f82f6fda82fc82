/** Reads and writes what each server of a quorum notes about itself: whether it may vote, and how long its leases may be. */

import { integer, textOf } from './replies.js'
import { markVoter } from './scripts.generated.js'

/** A server forgets its notes if no quorum has used it for this long. */
const REMEMBER_MS = 30 * 24 * 3_600_000

/** The part of a store that is needed here. */
interface Server {
  command(args: readonly string[]): Promise<unknown>
}

export interface Memory {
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
  readonly longestMs: number
  /** For how long it has certainly granted nothing. 0: not known. */
  readonly idleMs: number
  /** The names of all servers' notes that were blank at the same time, as it was told. */
  readonly peers: readonly string[]
}

/** What somebody has decided about a server. */
export interface Verdict {
  /** The notes on which the decision relies. If the server has others by now, nothing changes. */
  readonly of: Memory
  /** For how long it must not vote, from now. Undefined: it is only told of its peers, if it does not know them. */
  readonly sitOutMs?: number
  /** The names of notes that were blank at the same time. Empty: the decision is not final, and the server does not vote yet. */
  readonly peers: readonly string[]
}

/** Resolves to the server's notes. If it has none, it notes that it was asked. */
export async function readMemory(server: Server, key: string): Promise<Memory> {
  return writeMemory(server, key, { longestMs: 0 })
}

/** Notes how long leases may be, and a verdict. Resolves to the server's notes before that, with its present peers. */
export async function writeMemory(server: Server, key: string, taken: { longestMs: number; verdict?: Verdict }): Promise<Memory> {
  const { longestMs, verdict } = taken
  const sitOut = verdict?.sitOutMs === undefined ? '-' : String(Math.ceil(verdict.sitOutMs))
  const conclusion = [sitOut, String(longestMs), String(REMEMBER_MS), verdict?.of.name ?? '', verdict?.peers.join(' ') ?? '']
  const [state, name, longest, idle, peers] = (await server.command(['EVAL', markVoter, '1', key, ...conclusion])) as unknown[]
  return {
    state: textOf(state) as Memory['state'],
    name: textOf(name),
    longestMs: integer(longest),
    idleMs: integer(idle),
    peers: textOf(peers).split(' ').filter(Boolean),
  }
}

/** Whether the server forgets nothing in a restart, because it writes each change to disk before it answers. */
export async function keepsEverything(server: Server): Promise<boolean> {
  const info = await server.command(['INFO', 'persistence']).catch(() => '')
  if (!/^aof_enabled:1/m.test(String(info))) return false
  const setting = await server.command(['CONFIG', 'GET', 'appendfsync']).catch(() => '')
  // An array or an object, depending on the protocol's version.
  return /\balways\b/.test(JSON.stringify(setting))
}
