/** `halocksmith ls` and `show`: who holds, and who waits. */

import type { LockInfo } from '../locks/lock-info.js'
import type { Locksmith } from '../locksmith/locksmith.js'
import { showDuration, showMoment } from './duration.js'
import { EXIT } from './exit-codes.js'
import type { Parsed } from './options.js'
import type { Outcome } from './outcome.js'
import { painter, plain, table, toJson } from './table.js'
import { type Screen, screen } from './terminal.js'
import { onlyName, UsageError } from './usage.js'

/** A name with its holders and waiters. */
export interface NameView {
  readonly name: string
  readonly held: readonly LockInfo[]
  readonly pending: readonly LockInfo[]
}

/** How many claims wait. Those of one process may share a place in the queue. */
export const waitingClaims = (pending: readonly LockInfo[]): number => pending.reduce((sum, { claims = 1 }) => sum + claims, 0)

/** Groups holders and waiters by name, in alphabetical order. With `byWaiters`, names with most waiters come first. */
export function viewsOf({ held, pending }: { held: LockInfo[]; pending: LockInfo[] }, byWaiters = false): NameView[] {
  const names = new Map<string, { name: string; held: LockInfo[]; pending: LockInfo[] }>()
  const at = (name: string) => names.get(name) ?? names.set(name, { name, held: [], pending: [] }).get(name)
  for (const one of held) at(one.name)?.held.push(one)
  for (const one of pending) at(one.name)?.pending.push(one)
  const inOrder = [...names.values()].sort((a, b) => (a.name < b.name ? -1 : 1))
  return byWaiters ? inOrder.sort((a, b) => waitingClaims(b.pending) - waitingClaims(a.pending)) : inOrder
}

export function checkPrefix({ positionals }: Parsed): void {
  if (positionals.length > 1) throw new UsageError('this takes one beginning of names at most; quote one that has spaces')
}

export const checkName = ({ positionals }: Parsed): string => onlyName('show', positionals)

/** The query for all names, or for those that begin with the argument. */
export const filterOf = ({ positionals: [prefix = ''] }: Parsed): { prefix?: string } => (prefix === '' ? {} : { prefix })

export async function list(locksmith: Locksmith, parsed: Parsed): Promise<Outcome> {
  const found = await locksmith.query(filterOf(parsed))
  if (parsed.values.json) return { code: EXIT.done, output: toJson(found) }
  const views = viewsOf(found)
  if (views.length === 0) return { code: EXIT.done, output: 'no locks' }
  return { code: EXIT.done, output: overview(views, screen()).join('\n') }
}

export function overview(views: readonly NameView[], stream: Screen): string[] {
  const rows = views.map(({ name, held, pending }) => {
    const [first] = held
    const others = held.length > 1 ? ` and ${held.length - 1} more` : ''
    const waiting = String(waitingClaims(pending))
    if (first === undefined) return [plain(name), 'nobody', '', '', waiting]
    const { heldMs = 0 } = first
    return [plain(name), who(first) + others, showDuration(heldMs), showLease(first), waiting, showMoment(heldMs)]
  })
  const [head = '', ...lines] = table([['NAME', 'HELD BY', 'FOR', 'LEASE', 'WAITING', 'SINCE'], ...rows], stream.columns)
  return [painter(stream)('bold', head), ...lines]
}

export async function show(locksmith: Locksmith, { values, positionals }: Parsed): Promise<Outcome> {
  const name = positionals[0] as string
  const found = await locksmith.query({ name })
  if (values.json) return { code: EXIT.done, output: toJson(found) }
  const [view] = viewsOf(found)
  return {
    code: EXIT.done,
    output: view === undefined ? `nobody holds ${plain(name)}, and nobody waits` : details(view, screen()).join('\n'),
  }
}

export function details({ name, held, pending }: NameView, stream: Screen): string[] {
  const paint = painter(stream)
  const rows = [...held, ...pending].map((one) => [
    one.position === undefined ? 'holds' : `waits ${one.position}${one.claims === undefined ? '' : ` (${one.claims} claims)`}`,
    who(one),
    showDuration(one.heldMs ?? one.waitingMs ?? 0),
    one.position === undefined ? showLease(one) : '',
    one.mode === 'exclusive' ? 'exclusive' : `${one.permits} of ${one.limit ?? 'any'}`,
    one.fencingToken === undefined ? '' : String(one.fencingToken),
    showMoment(one.heldMs ?? one.waitingMs ?? 0),
    metadataOf(one),
  ])
  const [head = '', ...lines] = table([['', 'WHO', 'FOR', 'LEASE', 'PERMITS', 'TOKEN', 'SINCE', 'METADATA'], ...rows], stream.columns)
  return [paint('bold', plain(name)), paint('dim', head), ...lines]
}

/** In a folder, a lock may last as long as its process lives. */
const showLease = ({ expiresInMs = 0 }: LockInfo): string =>
  expiresInMs === Number.POSITIVE_INFINITY ? 'while it lives' : showDuration(expiresInMs)

export function who({ label, host, pid }: LockInfo): string {
  const place = host === undefined ? 'unknown' : `${host}:${pid ?? '?'}`
  return plain(label === undefined ? place : `${label} (${place})`)
}

const metadataOf = ({ metadata = {} }: LockInfo): string =>
  plain(
    Object.entries(metadata)
      .map(([key, value]) => `${key}=${value}`)
      .join(' '),
  )
