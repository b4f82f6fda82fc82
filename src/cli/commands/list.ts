/** `halocksmith ls` and `halocksmith show`: list the holders and waiters of locks, and the state of rate limiters. */

import { formatCount, getLimiterUsageLabel, getStoreLabel, getTurn, getUsageLabel, isTurnName, supportsGuard } from '../../labels.js'
import { OTHER_PROCESSES } from '../../limiter-contract.js'
import {
  countRequests,
  getLimiterName,
  getSinceLastStartMs,
  isLimiter,
  type LimiterGroup,
  type LimiterSummary,
  type LockGroup,
  queryLimiter,
  summarizeProcesses,
} from '../../locks/limiter-summary.js'
import type { LockInfo } from '../../locks/lock-info.js'
import { explainGracePeriod, getWaitHint, getWaitReason, toSlotsName, UNUSED_LOCK_HINT } from '../../locks/wait-reason.js'
import { findGracePeriod, getResultTtlMs, type Locksmith } from '../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../options/locksmith.js'
import type { GracePeriod } from '../../store/loss-monitor.js'
import { escapeControls } from '../../util/quote.js'
import { formatDuration, formatPastTime } from '../args/duration.js'
import type { ParsedArgs } from '../args/options.js'
import { toStoreFlags } from '../args/store-options.js'
import { requireSingleName, UsageError } from '../args/usage.js'
import { formatCommand } from '../output/advice.js'
import { type CliResult, EXIT } from '../output/cli-result.js'
import { createStyler, formatTable, getDisplayWidth, toSafeJson, wrapWords } from '../output/table.js'
import { getTerminalInfo, type TerminalInfo } from '../output/terminal.js'
import { getLockWithRuns, listGroups, listWithRuns } from './lock-groups.js'
import { describeMissingStore, queryOrReport } from './missing-store.js'

export function validatePrefixArg({ positionals }: ParsedArgs): void {
  if (positionals.length > 1) throw new UsageError('expected at most one name prefix. Quote a prefix that contains spaces')
}

export const validateNameArg = ({ positionals }: ParsedArgs): string => requireSingleName('show', positionals)

export const toQueryFilter = ({ positionals: [prefix = ''] }: ParsedArgs): { prefix?: string } => (prefix === '' ? {} : { prefix })

export async function listCommand(locksmith: Locksmith, parsed: ParsedArgs, options: LocksmithOptions): Promise<CliResult> {
  const filter = toQueryFilter(parsed)
  const snapshot = await queryOrReport(locksmith, options, filter)
  if (parsed.values.json) {
    const rateLimiters = (await listGroups(snapshot, filter.prefix)).filter(isLimiter).map(toLimiterJson)
    return { code: EXIT.success, isVerbatim: true, output: toSafeJson({ ...snapshot, ...(rateLimiters.length > 0 && { rateLimiters }) }) }
  }
  const groups = await listWithRuns(locksmith, snapshot, filter.prefix)
  return { code: EXIT.success, output: formatList(locksmith, { groups, gracePeriod: snapshot.gracePeriod }, filter.prefix) }
}

/** What `ls` and `top` show. */
export interface Listing {
  readonly groups: readonly LockGroup[]
  readonly gracePeriod: GracePeriod | undefined
}

export function formatList(locksmith: Locksmith, { groups, gracePeriod }: Listing, prefix: string | undefined): string {
  const terminal = getTerminalInfo()
  const maySuspectGuard = supportsGuard(locksmith) && gracePeriod === undefined
  const filter = prefix === undefined ? '' : `starting with "${escapeControls(prefix)}" `
  const lines =
    groups.length > 0 ? formatLockTable(groups, terminal, maySuspectGuard).flat() : [`no locks ${filter}in ${formatStore(locksmith)}`]
  return [...lines, ...formatGracePeriod(gracePeriod, terminal)].join('\n')
}

/** Returns no lines unless a grace period is running. */
export function formatGracePeriod(period: GracePeriod | undefined, terminal: TerminalInfo): string[] {
  if (period === undefined) return []
  const style = createStyler(terminal)
  return wrapWords(explainGracePeriod(period), terminal.columns).map((line) => style('yellow', line))
}

/** An empty answer names the store and the prefix, because the application may use other ones. */
export const formatStore = (locksmith: Locksmith): string => escapeControls(getStoreLabel(locksmith))

const toLimiterJson = ({ name, limiter }: LimiterGroup) => ({ name, ...limiter })

/** Returns the lines of the header, and then those of each group. @param canGuard see {@link supportsGuard} */
export function formatLockTable(groups: readonly LockGroup[], stream: TerminalInfo, canGuard = false): string[][] {
  const rows = groups.map((group) => {
    const { name, held, pending, limiter } = group
    if (limiter !== undefined) return [escapeControls(name)]
    const [first] = held
    const usage = getUsageLabel(held)
    const others = (held.length > 1 ? ` and ${held.length - 1} more` : '') + (usage === undefined ? '' : `, ${usage}`)
    const waiting = String(countRequests(pending))
    if (first === undefined) {
      const isBlocked = getWaitReason(group, canGuard) === 'transaction'
      return [escapeControls(name), isBlocked ? 'none (open transaction?)' : 'none', '', '', waiting]
    }
    const { heldMs = 0 } = first
    return [escapeControls(name), formatHolder(first) + others, formatDuration(heldMs), formatLease(first), waiting, formatPastTime(heldMs)]
  })
  const titles = ['NAME', 'HOLDER', 'AGE', 'LEASE', 'WAITERS', 'SINCE']
  const layout = { flexible: ['NAME', 'HOLDER'], optional: ['LEASE', 'SINCE'] }
  const [[header = ''] = [], ...body] = formatTable([titles, ...rows], stream.columns, layout)
  const groupLines = groups.map((group, i) =>
    isLimiter(group) ? formatLimiterRow(group, header.indexOf('HOLDER'), stream) : (body[i] as string[]),
  )
  return [[createStyler(stream)('bold', header)], ...groupLines]
}

/** The state of a limiter spans all columns after its name. @param offset where the second column starts */
function formatLimiterRow({ name, limiter }: LimiterGroup, offset: number, { columns }: TerminalInfo): string[] {
  const title = escapeControls(name)
  const state = describeLimiter(limiter).join(', ')
  const line = title + ' '.repeat(Math.max(2, offset - getDisplayWidth(title))) + state
  if (getDisplayWidth(line) <= columns) return [line]
  return [title, ...wrapWords(state, columns - 2).map((part) => `  ${part}`)]
}

/** Returns the usage, such as `20 of 20 calls`, and then any delay, such as `12 waiting, next in 44s`. */
export function describeLimiter(limiter: LimiterSummary): string[] {
  const { pausedMs, waiting, nextStartMs } = limiter
  const delays = [
    waiting > 0 && `${formatCount(waiting)} waiting`,
    pausedMs > 0 && `paused for ${formatDuration(pausedMs)}`,
    nextStartMs > pausedMs && `next in ${formatDuration(nextStartMs)}`,
  ]
  return [getLimiterUsageLabel(limiter), delays.filter(Boolean).join(', ')].filter(Boolean)
}

export async function showCommand(
  locksmith: Locksmith,
  { values, positionals }: ParsedArgs,
  options: LocksmithOptions,
): Promise<CliResult> {
  const name = positionals[0] as string
  const snapshot = await queryOrReport(locksmith, options, { name })
  const hasStore = describeMissingStore(options) === undefined
  const [resultTtlMs, limiter, gracePeriod] = hasStore
    ? await Promise.all([getResultTtlMs(locksmith, name), queryLimiter(locksmith, name), findGracePeriod(locksmith)])
    : [0]
  const skippedForMs = Math.ceil(resultTtlMs)
  if (values.json) {
    const additions = { ...(skippedForMs > 0 && { skippedForMs }), ...(limiter && { rateLimiter: toLimiterJson(limiter) }) }
    return { code: EXIT.success, isVerbatim: true, output: toSafeJson({ ...snapshot, ...additions, gracePeriod }) }
  }
  const groups = [...(await getLockWithRuns(locksmith, snapshot)), ...(limiter === undefined ? [] : [limiter])]
  const canGuard = supportsGuard(locksmith)
  const isPaused = gracePeriod !== undefined
  const getHint = (group: LockGroup) => (isPaused ? [] : getWaitHint(group, canGuard))
  const sections = groups.map((group) => [...formatDetails(group, getTerminalInfo()), ...getHint(group)].join('\n'))
  // The cached result of an idempotent turn records its last attempt, and skips no job.
  const isSkipped = skippedForMs > 0 && !isTurnName(name)
  const location = isSkipped ? '' : ` in ${formatStore(locksmith)}`
  const lines = [sections.join('\n\n') || `${escapeControls(name)} has no holders or waiters${location}`]
  lines.push(...formatGracePeriod(gracePeriod, getTerminalInfo()))
  const seemsUnused = groups.length === 0 && !isSkipped && !isPaused
  if (seemsUnused && canGuard) lines.push(...UNUSED_LOCK_HINT)
  const hasStalledSlots = !isPaused && limiter !== undefined && getWaitReason(limiter, canGuard) === 'slots'
  if (hasStalledSlots) lines.push(adviseFreeingSlots(limiter, options))
  const parent = getLimiterName(snapshot)
  if (parent !== undefined)
    lines.push(`This lock is part of a rate limiter. To see its state: ${formatCommand('show', toStoreFlags(options), parent)}`)
  if (isSkipped) lines.push(describeSkippedJob(name, skippedForMs, options))
  return { code: EXIT.success, output: lines.join('\n') }
}

export function adviseFreeingSlots({ name, held }: LockGroup, options: LocksmithOptions): string {
  const evidence = `The limiter's calls have had all slots for ${formatDuration(getSinceLastStartMs(held))}`
  return `${evidence}. Only if they hang, free their slots: ${formatCommand('release', toStoreFlags(options), toSlotsName(name))}`
}

/** Never includes the cached result, which may be a secret. */
export function describeSkippedJob(name: string, skippedForMs: number, options: LocksmithOptions): string {
  const remedy = `To run it sooner: ${formatCommand('forget', toStoreFlags(options), name)}`
  return `The job is skipped until ${formatPastTime(-skippedForMs)} (in ${formatDuration(skippedForMs)}). ${remedy}`
}

/** Returns the holders and waiters of a lock, or the processes that use a rate limiter. */
export function formatDetails(group: LockGroup, stream: TerminalInfo): string[] {
  return isLimiter(group) ? formatLimiterDetails(group, stream) : formatLockDetails(group, stream)
}

function formatLimiterDetails(group: LimiterGroup, stream: TerminalInfo): string[] {
  const style = createStyler(stream)
  const { name, limiter } = group
  const limits = [
    ['CALLS', 'calls', limiter.maxCalls],
    ['WEIGHT', 'weight', limiter.maxWeight],
    ['SLOTS', 'slots', limiter.concurrency],
  ] as const
  const shown = limits.filter(([, , limit]) => limit !== undefined)
  const rows = summarizeProcesses(group).map((usage) => [
    formatProcess(usage.process),
    ...shown.map(([, field]) => formatCount(usage[field])),
    formatCount(usage.waiting),
    usage.pausedMs > 0 ? `until ${formatPastTime(-usage.pausedMs)}` : '',
  ])
  const titles = ['PROCESS', ...shown.map(([title]) => title), 'WAITING', limiter.pausedMs > 0 ? 'PAUSE' : '']
  const { columns } = stream
  const [header = '', ...lines] = formatTable([titles, ...rows], columns, { flexible: ['PROCESS'] }).flat()
  const [usage, ...delay] = describeLimiter(limiter)
  const parts = [`${escapeControls(name)}: ${usage ?? 'in use'}`, ...delay]
  const summary = getDisplayWidth(parts.join(', ')) <= columns ? [parts.join(', ')] : parts
  return [...summary.map((line) => style('bold', line)), style('dim', header), ...lines]
}

function formatLockDetails({ name, held, pending }: LockGroup, stream: TerminalInfo): string[] {
  const style = createStyler(stream)
  const entries = [...held, ...pending]
  const requester = entries.some(({ owner }) => owner !== undefined) ? 'OWNER OR PROCESS' : 'PROCESS'
  const titles = ['STATE', requester, 'AGE', 'LEASE', 'PERMITS', 'TOKEN', 'SINCE', 'METADATA']
  // Only the permits of a semaphore or a read-write lock can explain a wait.
  const isMutex = entries.every(({ mode }) => mode === 'exclusive')
  const hasMetadata = entries.some((info) => formatMetadata(info) !== '')
  const extras = [...(isMutex ? ['PERMITS'] : []), 'SINCE']
  const optional = hasMetadata ? ['METADATA', ...extras] : [...extras, 'METADATA']
  const layout = { flexible: [requester, 'STATE'], optional, truncated: 'METADATA' }
  const [header = '', ...lines] = formatTable([titles, ...entries.map(formatEntry)], stream.columns, layout).flat()

  const owner = getSoleOwner(held)
  const title = escapeControls(name) + (owner === undefined ? '' : `: held by ${formatOwner(owner)}`)
  return [style('bold', title), style('dim', header), ...lines, ...describeTurn(entries[0], stream)]
}

/** Returns the cells of a holder or waiter. The store knows less about requests that wait in their process, which have no position. */
function formatEntry(info: LockInfo): string[] {
  const { heldMs, waitingMs, position, claims, priority = 0 } = info
  const ageMs = heldMs ?? waitingMs
  if (ageMs === undefined) return ['waits', `${claims} more ${claims === 1 ? 'request' : 'requests'} by ${formatProcess(info)}`]
  const [requester, age, since] = [formatRequester(info), formatDuration(ageMs), formatPastTime(ageMs)]
  const permits = info.mode === 'exclusive' ? 'exclusive' : `${info.permits} of ${info.limit ?? 'any'}`
  if (heldMs !== undefined)
    return ['holds', requester, age, formatLease(info), permits, String(info.fencingToken), since, formatMetadata(info)]
  if (position === undefined) return ['waits', requester, age, '', '', '', since]
  const notes = [claims !== undefined && `${claims} requests`, priority !== 0 && `priority ${priority}`].filter(Boolean)
  const state = `waits ${position}${notes.length === 0 ? '' : ` (${notes.join(', ')})`}`
  return [state, requester, age, '', permits, '', since, formatMetadata(info)]
}

/** Explains an idempotent turn, whose name is only a hash. Returns no lines for any other lock. */
function describeTurn(info: LockInfo | undefined, { columns }: TerminalInfo): string[] {
  const turn = getTurn(info)
  if (turn === undefined) return []
  return [
    `Attempts of ${formatOwner(turn.owner)} to acquire ${escapeControls(turn.lock)} take turns under this lock.`,
    'It ends with the last attempt, and needs no action.',
  ].flatMap((line) => wrapWords(line, columns))
}

/** With SQLite, a lock that is bound to its process has no expiry. */
const formatLease = ({ expiresInMs = 0 }: LockInfo): string =>
  expiresInMs === Number.POSITIVE_INFINITY ? 'until exit' : formatDuration(expiresInMs)

/** Returns the owner of a lock that has exactly one holder. */
export const getSoleOwner = (held: readonly LockInfo[]): string | undefined => (held.length === 1 ? held[0]?.owner : undefined)

export const formatOwner = (owner: string): string => `owner ${escapeControls(owner)}`

/** Names whom a lock belongs to. A lock with an owner outlives the process that acquired it, so that process is omitted. */
export function formatHolder(info: LockInfo): string {
  if (info.owner !== undefined) return formatOwner(info.owner)
  const turn = getTurn(info)
  return turn === undefined ? formatProcess(info) : `attempt of ${formatOwner(turn.owner)} to acquire ${escapeControls(turn.lock)}`
}

/** Names the owner of a holder or waiter, if any, and the process that made the request. */
export function formatRequester(info: LockInfo): string {
  if (info.owner === undefined) return formatProcess(info)
  return `${formatOwner(info.owner)}, ${info.heldMs === undefined ? 'requested' : 'acquired'} by ${formatProcess(info)}`
}

export function formatProcess({ label, host, pid }: Pick<LockInfo, 'label' | 'host' | 'pid'>): string {
  if (host === OTHER_PROCESSES.host) return OTHER_PROCESSES.label
  const processId = host === undefined ? 'unknown' : `${host}:${pid ?? '?'}`
  return escapeControls(label === undefined ? processId : `${label} (${processId})`)
}

const formatMetadata = ({ metadata = {} }: LockInfo): string =>
  escapeControls(
    Object.entries(metadata)
      .map(([key, value]) => `${key}=${value}`)
      .join(' '),
  )
