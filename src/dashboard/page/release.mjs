/** Force-releases a lock, or resets a rate limiter, after the user confirms. */

import { request } from './ask.mjs'
import { byId, formatDuration, formatLabeledProcess, pluralize, sanitize, setText } from './text.mjs'

const OWNER_RISK = "An owner's lock is meant to outlive its process. The workflow may still be running."

const dialog = /** @type {HTMLDialogElement} */ (byId('confirm'))
/** @type {(confirmed: boolean) => void} resolves the promise of the open dialog */
let resolveDialog = () => {}

/**
 * Prompts for confirmation and releases the lock. Resolves to a status message, or to undefined if the user cancels.
 *
 * @param {import('../reply.js').NameReply} reply the rendered state. Nothing is released if the holders have changed since.
 * @param {import('../../index.js').LockInfo} [selected] the only holder to release
 */
export async function release({ name, held, holders, newestToken, canGuard = false, partOf }, selected) {
  if (held.length === 0) return undefined
  const affected = selected === undefined ? held : [selected]
  const mayBeGuarded = canGuard && partOf === undefined
  if (!(await confirmRelease(name, affected, holders, selected !== undefined, mayBeGuarded))) return undefined
  /** @type {Record<string, string>} */
  const query = selected === undefined ? { name, newestToken: String(newestToken) } : { name, holder: String(selected.fencingToken) }
  const response = await post(query)
  const { released, error } = await response.json()
  return response.ok ? `Released ${pluralize(released, 'holder', 'holders')}.` : `The lock was not released. ${error}`
}

/**
 * Like {@link release}, for the lock of a rate limiter's concurrency slots. The details of the limiter do not list its holders.
 *
 * @param {import('../reply.js').NameReply} reply
 */
export async function releaseSlots({ stalledSlots }) {
  if (stalledSlots === undefined) return undefined
  const response = await request('locks.json', { name: stalledSlots })
  const slots = await response.json()
  if (!response.ok) return `The slots were not released. ${slots.error}`
  return slots.holders === 0 ? 'No call has a slot any more.' : release(slots)
}

/**
 * Prompts for confirmation and resets a rate limiter. Resolves to a status message, or to undefined if the user cancels.
 *
 * @param {string} name
 */
export async function reset(name) {
  const warning =
    "This frees its used quota and ends any pause. Waiting calls start at once, and may exceed the provider's limit. Running calls keep their concurrency slots."
  if (!(await confirm(`Reset the rate limiter ${sanitize(name)}?`, warning, 'Reset'))) return undefined
  const response = await post({ rateLimiter: name })
  const { error } = await response.json()
  return response.ok ? 'The rate limiter was reset.' : `The rate limiter was not reset. ${error}`
}

/** @param {Record<string, string>} query */
const post = (query) => request('release.json', query, { method: 'POST', headers: { 'x-halocksmith': 'release' } })

/**
 * @param {string} name
 * @param {readonly import('../../index.js').LockInfo[]} affected the holders to release, oldest first
 * @param {number} holders
 * @param {boolean} isSingle whether other holders keep the lock
 * @param {boolean} mayBeGuarded whether a holder can have a transaction that called `guard()`
 */
function confirmRelease(name, affected, holders, isSingle, mayBeGuarded) {
  const holder = /** @type {import('../../index.js').LockInfo} */ (affected[0])
  const releasesAll = holders > 1 && !isSingle
  const scope = releasesAll ? ` from all ${holders.toLocaleString('en')} holders` : ''
  const holderName =
    holder.owner === undefined ? formatLabeledProcess(holder) : `${releasesAll ? 'owner' : 'Owner'} ${sanitize(holder.owner)}`
  const heldFor = formatDuration(holder.heldMs ?? 0)
  const others = holders > 1 ? ` ${pluralize(holders - 1, 'other holder keeps', 'other holders keep')} the lock.` : ''
  const summary = releasesAll
    ? `The oldest holder, ${holderName}, has held the lock for ${heldFor}.`
    : `${holderName} has held the lock for ${heldFor}.${others}`
  const risk = affected.some(({ owner }) => owner !== undefined) ? ` ${OWNER_RISK}` : ''
  const transaction = mayBeGuarded ? ' An open transaction that called guard() still blocks the lock until it ends.' : ''
  const warning = `${summary}${risk} Work in progress is not stopped, and the next waiter may acquire the lock immediately.${transaction}`
  return confirm(`Force-release ${sanitize(name)}${scope}?`, warning, 'Release')
}

/**
 * @param {string} title
 * @param {string} warning
 * @param {string} action the label of the button that confirms
 * @returns {Promise<boolean>}
 */
function confirm(title, warning, action) {
  setText(byId('confirm-title'), title)
  setText(byId('warning'), warning)
  setText(byId('confirm-release'), action)
  dialog.showModal()
  resolveDialog(false)
  return new Promise((resolve) => {
    resolveDialog = resolve
  })
}

byId('cancel').addEventListener('click', () => dialog.close())
byId('confirm-release').addEventListener('click', () => {
  resolveDialog(true)
  dialog.close()
})
// The close event is asynchronous, so the dialog may already have been reopened.
dialog.addEventListener('close', () => dialog.open || resolveDialog(false))
