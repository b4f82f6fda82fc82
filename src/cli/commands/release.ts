/** `halocksmith release` force-releases a lock from all its holders, or from one of them. `halocksmith reset` frees a rate limiter's quota. */

import { createInterface } from 'node:readline'
import { supportsGuard } from '../../labels.js'
import { PAUSE_OWNER } from '../../limiter-contract.js'
import { hasFreeQuota, isQuota, type LockGroup, queryLimiter, resetLimiter } from '../../locks/limiter-summary.js'
import type { LockInfo } from '../../locks/lock-info.js'
import { joinTokens, releaseShown } from '../../locks/release-shown.js'
import { withWaitingRuns } from '../../locks/run-summary.js'
import { getWaitReason, hasStalledSlots, UNUSED_LOCK_HINT, WAIT_HINTS } from '../../locks/wait-reason.js'
import type { Locksmith } from '../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../options/locksmith.js'
import { escapeControls } from '../../util/quote.js'
import type { ParsedArgs } from '../args/options.js'
import { toStoreFlags } from '../args/store-options.js'
import { requireNonEmptyName, requireSingleName, UsageError } from '../args/usage.js'
import { formatCommand } from '../output/advice.js'
import { type CliResult, EXIT } from '../output/cli-result.js'
import { hidePasswords } from '../output/passwords.js'
import { getTerminalInfo, isTerminal, printMessage } from '../output/terminal.js'
import {
  adviseFreeingSlots,
  describeLimiter,
  formatDetails,
  formatHolder,
  formatOwner,
  formatProcess,
  formatStore,
  getSoleOwner,
} from './list.js'
import { describeMissingStore, queryOrReport, reportMissingStore } from './missing-store.js'

/** A user who releases or resets a limiter already suspects it, so its slots are mentioned sooner than in `show`. */
const MIN_SLOT_AGE_MS = 2_000
const OWNER_RISK = "An owner's lock is meant to outlive its process. The workflow may still be running and writing."
const RESET_RISK = "Waiting calls start at once, and may exceed the provider's limit."

export function validateReleaseArgs({ values, positionals }: ParsedArgs): void {
  requireSingleName('release', positionals)
  if (typeof values.holder === 'string') requireNonEmptyName(values.holder)
  requireConfirmation(values)
}

export function validateResetArgs({ values, positionals }: ParsedArgs): void {
  requireSingleName('reset', positionals)
  requireConfirmation(values)
}

function requireConfirmation(values: ParsedArgs['values']): void {
  if (!values.yes && !isTerminal(0)) throw new UsageError('cannot prompt for confirmation: stdin is not a terminal. Pass --yes')
}

export async function releaseCommand(
  locksmith: Locksmith,
  { values, positionals }: ParsedArgs,
  options: LocksmithOptions,
): Promise<CliResult> {
  const name = positionals[0] as string
  const selector = values.holder as string | undefined
  const query = async (): Promise<LockGroup> => ({ name, ...(await queryOrReport(locksmith, options, { name })) })

  let snapshot = await query()
  for (;;) {
    if (snapshot.held.length === 0) return { code: EXIT.success, output: await describeFreeLock(locksmith, name, options) }

    const selected = selectHolders(snapshot, selector)
    const { held } = selected
    if (selector !== undefined && held.length !== 1) {
      return { code: EXIT.busy, message: formatSelectorError(locksmith, selected, selector, options) }
    }

    const selectedHolder = selector === undefined ? undefined : held[0]
    if (held.every(isQuota)) return releaseQuota(locksmith, selected, selectedHolder, values.yes === true, options)

    if (!values.yes && !(await confirm(selected, getReleaseQuestion(selected)))) return { code: EXIT.busy, message: 'nothing was released' }

    // A prompt or a token names particular grants. Otherwise, the release applies to the current holders.
    const isExact = !values.yes || selector === String(held[0]?.fencingToken)
    const count = await (isExact ? releaseExactly(locksmith, selected, selector) : locksmith.forceRelease(name, selectedHolder))
    if (count === undefined) {
      printMessage('the holder has changed')
      snapshot = await query()
      continue
    }

    const lines = [
      `released ${escapeControls(name)} from ${describeReleased(held, count)}`,
      ...(await describeRemainingBlock(locksmith, name)),
    ]
    return { code: EXIT.success, output: lines.join('\n') }
  }
}

/** Resolves to undefined if the selected holders are no longer those of `shown`. */
function releaseExactly(locksmith: Locksmith, shown: LockGroup, selector: string | undefined): Promise<number | undefined> {
  return releaseShown(locksmith, shown.name, {
    select(current) {
      const { held } = selectHolders({ ...shown, held: current }, selector)
      return joinTokens(held) === joinTokens(shown.held) ? held : []
    },
    onWait: (waitMs) => printMessage(`the lock was granted recently. Waiting ${Math.ceil(waitMs / 1_000)}s to confirm its holder`),
  })
}

/** Keeps the holders that match `--holder`, or all of them without that option. */
function selectHolders(lock: LockGroup, selector: string | undefined): LockGroup {
  if (selector === undefined) return lock
  return { ...lock, held: lock.held.filter((holder) => getSelectors(holder).includes(selector)) }
}

/** A forced release does not end the holder's guarded transaction. Returns no lines if nothing points to one. */
async function describeRemainingBlock(locksmith: Locksmith, name: string): Promise<readonly string[]> {
  if (!supportsGuard(locksmith)) return []

  // The release has succeeded, so a failed query must not fail the command.
  const snapshot = await locksmith.query({ name }).catch(() => undefined)
  if (snapshot === undefined) return WAIT_HINTS.transaction

  const isBlocked = getWaitReason({ name, ...snapshot }, true) === 'transaction'
  return isBlocked ? ['No waiter has acquired the lock yet.', ...WAIT_HINTS.transaction] : []
}

/** Does not say that a holder was notified, because its process may have ended. @param count how many of the holders still had the lock */
function describeReleased(held: readonly LockInfo[], count: number): string {
  if (count !== 1) return `${count} holders`
  const owner = getSoleOwner(held)
  return owner === undefined ? '1 holder' : formatOwner(owner)
}

const hasOwner = (held: readonly LockInfo[]): boolean => held.some(({ owner }) => owner !== undefined)

/** Mentions a rate limiter of that name, which the user probably means. */
async function describeFreeLock(locksmith: Locksmith, name: string, options: LocksmithOptions): Promise<string> {
  const limiter = describeMissingStore(options) === undefined ? await queryLimiter(locksmith, name) : undefined
  const summary = `${escapeControls(name)} is not held in ${formatStore(locksmith)}`
  if (limiter === undefined) return [summary, ...(supportsGuard(locksmith) ? UNUSED_LOCK_HINT : [])].join('\n')

  const lacksOnlySlots = hasStalledSlots(limiter, MIN_SLOT_AGE_MS) && hasFreeQuota(limiter)
  if (lacksOnlySlots) return `${summary}. The rate limiter of that name has no free slot.\n${adviseFreeingSlots(limiter, options)}`
  return `${summary}. To reset the rate limiter of that name: ${formatCommand('reset', toStoreFlags(options), name)}`
}

/** Returns the end of a message about freed quota, which starts no call while all concurrency slots are taken. */
function describeTakenSlots(limiter: LockGroup | undefined, options: LocksmithOptions): string {
  if (limiter === undefined || !hasStalledSlots(limiter, MIN_SLOT_AGE_MS)) return ''
  return `\n${adviseFreeingSlots(limiter, options)}`
}

/** The holders of a quota change with every call, and protect no work, so one confirmation also covers later ones. */
async function releaseQuota(
  locksmith: Locksmith,
  quota: LockGroup,
  holder: LockInfo | undefined,
  isConfirmed: boolean,
  options: LocksmithOptions,
): Promise<CliResult> {
  const { name, held } = quota
  const limiterName = held[0]?.rateLimiter as string
  const effects = [
    held.some(({ owner }) => owner !== PAUSE_OWNER) && (holder === undefined ? 'resets the used quota' : 'frees part of the used quota'),
    held.some(({ owner }) => owner === PAUSE_OWNER) && 'ends the pause',
  ]
  const effect = `${effects.filter(Boolean).join(' and ')} of rate limiter "${escapeControls(limiterName)}"`
  if (!isConfirmed) {
    const shown = (holder === undefined && (await queryLimiter(locksmith, limiterName))) || quota
    const question = `Force-release ${escapeControls(name)}? This ${effect}. ${RESET_RISK}`
    if (!(await confirm(shown, question))) return { code: EXIT.busy, message: 'nothing was released' }
  }
  // Afterwards, the calls that have only waited for quota would count as running.
  const slotsNote = describeTakenSlots(await queryLimiter(locksmith, limiterName), options)
  await locksmith.forceRelease(name, holder)
  const lines = [`released ${escapeControls(name)}: this ${effect}`]
  // A pause is on each quota.
  const pausedMs = (await queryLimiter(locksmith, limiterName))?.limiter.pausedMs ?? 0
  if (pausedMs > 0) lines.push(`Another pause still applies. To end all: ${formatCommand('reset', toStoreFlags(options), limiterName)}`)
  return { code: EXIT.success, output: lines.join('\n') + slotsNote }
}

export async function resetCommand(
  locksmith: Locksmith,
  { values, positionals }: ParsedArgs,
  options: LocksmithOptions,
): Promise<CliResult> {
  const name = positionals[0] as string
  const group = reportMissingStore(options) ? undefined : await queryLimiter(locksmith, name)
  const slotsNote = describeTakenSlots(group, options)
  if (!group?.held.some(isQuota))
    return {
      code: EXIT.success,
      output: `no rate limiter named "${escapeControls(name)}" has used quota or a pause in ${formatStore(locksmith)}${slotsNote}`,
    }
  const question = `Reset this rate limiter? This frees its used quota and ends any pause. ${RESET_RISK}`
  if (!values.yes && !(await confirm(group, question))) return { code: EXIT.busy, message: 'nothing was reset' }
  await resetLimiter(locksmith, group)
  return {
    code: EXIT.success,
    output: `reset rate limiter "${escapeControls(name)}" (before: ${describeLimiter(group.limiter).join(', ')})${slotsNote}`,
  }
}

/** Returns the values of `--holder` that match a holder. Only the fencing token is guaranteed to be unique. */
function getSelectors(holder: LockInfo): string[] {
  const { fencingToken, host, pid, label, owner } = holder
  return [
    String(fencingToken),
    String(pid),
    `${host}:${pid}`,
    formatProcess(holder),
    formatHolder(holder),
    ...[label, owner].filter((text) => text !== undefined),
  ]
}

function formatSelectorError(locksmith: Locksmith, { name, held }: LockGroup, selector: string, options: LocksmithOptions): string {
  const count = held.length === 0 ? 'no holder matches' : `${held.length} holders match`
  // Without a match, the lock may have passed to a healthy process, so the message does not suggest another release.
  const hint = held.length === 0 ? '' : ' Pass a fencing token.'
  const advice = `To list the holders: ${formatCommand('show', toStoreFlags(options), name)}`
  return `nothing was released: ${count} "${escapeControls(selector)}" in ${formatStore(locksmith)}.${hint} ${advice}`
}

function getReleaseQuestion({ held }: LockGroup): string {
  if (held.length === 1) return `Force-release this lock? ${hasOwner(held) ? OWNER_RISK : 'The holder may still be running and writing.'}`
  const risk = hasOwner(held) ? OWNER_RISK : 'They may still be running and writing.'
  return `Force-release all ${held.length} holders? ${risk} To release only one, pass --holder TOKEN.`
}

/** Shows the lock or limiter, and prompts for confirmation. Ctrl-C, Ctrl-D and any answer other than yes decline. */
function confirm(group: LockGroup, question: string): Promise<boolean> {
  const { stdin: input, stderr: output } = process
  const details = formatDetails(withWaitingRuns(group), getTerminalInfo('stderr'))
  output.write(`${hidePasswords(details.join('\n'))}\n`)
  const prompt = createInterface({ input, output })
  return new Promise((resolve) => {
    prompt.once('close', () => resolve(false))
    prompt.question(`${hidePasswords(question)} [y/N] `, (answer) => {
      resolve(/^y(es)?$/i.test(answer.trim()))
      prompt.close()
    })
  })
}
