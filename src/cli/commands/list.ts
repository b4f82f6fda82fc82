/** `halocksmith ls` and `show`: who holds, and who waits. */

import type { LockInfo } from '../../locks/lock-info.js'
import type { Locksmith } from '../../locksmith/locksmith.js'
import { formatDuration, formatPastTime } from '../args/duration.js'
import type { ParsedArgs } from '../args/options.js'
import { requireSingleName, UsageError } from '../args/usage.js'
import type { CliResult } from '../output/cli-result.js'
import { EXIT } from '../output/exit-codes.js'
import { createStyler, escapeControls, formatTable, toSafeJson } from '../output/table.js'
import { getTerminalInfo, type TerminalInfo } from '../output/terminal.js'

/** A name with its holders and waiters. */
export interface LockGroup {
  readonly name: string
  readonly held: readonly LockInfo[]
  readonly pending: readonly LockInfo[]
}

/** How many claims wait. Those of one process may share a place in the queue. */
export const countWaitingClaims = (pending: readonly LockInfo[]): number => pending.reduce((sum, { claims = 1 }) => sum + claims, 0)

/** Groups holders and waiters by name, in alphabetical order. With `byWaiters`, names with most waiters come first. */
export function groupByName({ held, pending }: { held: LockInfo[]; pending: LockInfo[] }, byWaiters = false): LockGroup[] {
  const names = new Map<string, { name: string; held: LockInfo[]; pending: LockInfo[] }>()
  const at = (name: string) => names.get(name) ?? names.set(name, { name, held: [], pending: [] }).get(name)
  for (const one of held) at(one.name)?.held.push(one)
  for (const one of pending) at(one.name)?.pending.push(one)
  const inOrder = [...names.values()].sort((a, b) => (a.name < b.name ? -1 : 1))
  return byWaiters ? inOrder.sort((a, b) => countWaitingClaims(b.pending) - countWaitingClaims(a.pending)) : inOrder
}

export function validatePrefixArg({ positionals }: ParsedArgs): void {
  if (positionals.length > 1) throw new UsageError('this takes one beginning of names at most; quote one that has spaces')
}

export const validateNameArg = ({ positionals }: ParsedArgs): string => requireSingleName('show', positionals)

/** The query for all names, or for those that begin with the argument. */
export const toQueryFilter = ({ positionals: [prefix = ''] }: ParsedArgs): { prefix?: string } => (prefix === '' ? {} : { prefix })

export async function listCommand(locksmith: Locksmith, parsed: ParsedArgs): Promise<CliResult> {
  const found = await locksmith.query(toQueryFilter(parsed))
  if (parsed.values.json) return { code: EXIT.success, output: toSafeJson(found) }
  const views = groupByName(found)
  if (views.length === 0) return { code: EXIT.success, output: 'no locks' }
  return { code: EXIT.success, output: formatLockTable(views, getTerminalInfo()).join('\n') }
}

export function formatLockTable(views: readonly LockGroup[], stream: TerminalInfo): string[] {
  const rows = views.map(({ name, held, pending }) => {
    const [first] = held
    const others = held.length > 1 ? ` and ${held.length - 1} more` : ''
    const waiting = String(countWaitingClaims(pending))
    if (first === undefined) return [escapeControls(name), 'nobody', '', '', waiting]
    const { heldMs = 0 } = first
    return [escapeControls(name), formatOwner(first) + others, formatDuration(heldMs), showLease(first), waiting, formatPastTime(heldMs)]
  })
  const [head = '', ...lines] = formatTable([['NAME', 'HELD BY', 'FOR', 'LEASE', 'WAITING', 'SINCE'], ...rows], stream.columns)
  return [createStyler(stream)('bold', head), ...lines]
}

export async function showCommand(locksmith: Locksmith, { values, positionals }: ParsedArgs): Promise<CliResult> {
  const name = positionals[0] as string
  const found = await locksmith.query({ name })
  if (values.json) return { code: EXIT.success, output: toSafeJson(found) }
  const [view] = groupByName(found)
  return {
    code: EXIT.success,
    output:
      view === undefined ? `nobody holds ${escapeControls(name)}, and nobody waits` : formatLockDetails(view, getTerminalInfo()).join('\n'),
  }
}

export function formatLockDetails({ name, held, pending }: LockGroup, stream: TerminalInfo): string[] {
  const paint = createStyler(stream)
  const rows = [...held, ...pending].map((one) => [
    one.position === undefined ? 'holds' : `waits ${one.position}${one.claims === undefined ? '' : ` (${one.claims} claims)`}`,
    formatOwner(one),
    formatDuration(one.heldMs ?? one.waitingMs ?? 0),
    one.position === undefined ? showLease(one) : '',
    one.mode === 'exclusive' ? 'exclusive' : `${one.permits} of ${one.limit ?? 'any'}`,
    one.fencingToken === undefined ? '' : String(one.fencingToken),
    formatPastTime(one.heldMs ?? one.waitingMs ?? 0),
    metadataOf(one),
  ])
  const [head = '', ...lines] = formatTable([['', 'WHO', 'FOR', 'LEASE', 'PERMITS', 'TOKEN', 'SINCE', 'METADATA'], ...rows], stream.columns)
  return [paint('bold', escapeControls(name)), paint('dim', head), ...lines]
}

/** In a folder, a lock may last as long as its process lives. */
const showLease = ({ expiresInMs = 0 }: LockInfo): string =>
  expiresInMs === Number.POSITIVE_INFINITY ? 'while it lives' : formatDuration(expiresInMs)

export function formatOwner({ label, host, pid }: LockInfo): string {
  const place = host === undefined ? 'unknown' : `${host}:${pid ?? '?'}`
  return escapeControls(label === undefined ? place : `${label} (${place})`)
}

const metadataOf = ({ metadata = {} }: LockInfo): string =>
  escapeControls(
    Object.entries(metadata)
      .map(([key, value]) => `${key}=${value}`)
      .join(' '),
  )
