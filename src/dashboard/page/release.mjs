/** Force-releases a lock, or resets a rate limiter, after the user confirms. Each action resolves to a status message, unless canceled. */

import { getView, replaceView } from './address.mjs'
import { changeLock, getDataTimeMs, readLocks } from './ask.mjs'
import { createCard } from './claim.mjs'
import { byId, pluralize, sanitize, setText } from './text.mjs'

const OWNER_RISK = "An owner's lock is meant to outlive its process. The workflow may still be running."
const RELEASE_RISK = 'Work in progress is not stopped, and the next waiter may acquire the lock immediately.'
const GUARD_RISK = 'An open transaction that called guard() still blocks the lock until it ends.'
const RESET_RISK =
  "This frees its used quota and ends any pause. Waiting calls start at once, and may exceed the provider's limit. Running calls keep their concurrency slots."

const dialog = /** @type {HTMLDialogElement} */ (byId('confirm'))
/** @type {(confirmed: boolean) => void} resolves the promise of the open dialog */
let resolveDialog = () => {}

/**
 * @param {import('../reply.js').NameReply} reply the rendered state. Nothing is released if the holders have changed since.
 * @param {number} atMs the time of that state
 * @param {string} [token] the fencing token of the only holder to release
 */
export async function release({ name, held, holders, holdersTag, canGuard, partOf }, atMs, token) {
  const affected = held.filter(({ fencingToken }) => token === undefined || String(fencingToken) === token)
  const scope = token === undefined && holders > 1 ? ` from all ${holders.toLocaleString('en')} holders` : ''
  const warnings = [
    token !== undefined && `${pluralize(holders - 1, 'other holder keeps', 'other holders keep')} the lock.`,
    affected.some(({ owner }) => owner !== undefined) && OWNER_RISK,
    RELEASE_RISK,
    canGuard && partOf === undefined && GUARD_RISK,
  ]
  const cards = affected.map((holder) => createCard(holder, atMs))
  const label = sanitize(name)
  if (!(await confirm(`Force-release ${label}${scope}?`, warnings.filter(Boolean).join(' '), 'Release', cards))) return undefined

  setText(byId('status'), `Releasing ${label}. Confirming the holder of a recent grant takes up to eight seconds.`)
  const response = await changeLock(token === undefined ? { name, holders: holdersTag } : { name, holder: token })
  if (response?.status !== 200) return describeFailure(response, `the lock ${label}`, 'released')
  const { released } = response.body
  return released === 0 ? `The holder no longer has ${label}.` : `Released ${pluralize(released, 'holder', 'holders')} of ${label}.`
}

/**
 * Like {@link release}, for the lock of a rate limiter's concurrency slots. The details of the limiter do not list its holders.
 *
 * @param {import('../reply.js').NameReply} reply
 */
export async function releaseSlots({ stalledSlots = '' }) {
  const { status, body } = (await readLocks({ name: stalledSlots })) ?? {}
  if (status !== 200) return `The slots were not released. ${sanitize(body?.error ?? 'No response from the server')}`
  return body.holders === 0 ? 'No call has a slot any more.' : release(body, getDataTimeMs(body))
}

/** @param {import('../reply.js').NameReply} reply of a rate limiter, or of the lock of its quota */
export async function reset({ name: shownName, isQuota, partOf = '' }) {
  const name = isQuota ? partOf : shownName
  const subject = `the rate limiter ${sanitize(name)}`
  if (!(await confirm(`Reset ${subject}?`, RESET_RISK, 'Reset'))) return undefined

  setText(byId('status'), `Resetting ${subject}.`)
  const response = await changeLock({ rateLimiter: name })
  if (getView().name === shownName) replaceView({ name, type: 'limiter' })
  return response?.status === 200 ? `Reset ${subject}.` : describeFailure(response, subject, 'reset')
}

/**
 * Only a rejection by the handler shows that nothing has changed.
 *
 * @param {{ status: number, body: any } | undefined} response
 * @param {string} subject
 * @param {string} verb
 */
function describeFailure(response, subject, verb) {
  const reason = sanitize(response?.body?.error ?? 'No response from the server')
  const isRejected = response !== undefined && response.status < 500
  return isRejected ? `Nothing was ${verb}. ${reason}.` : `The outcome is unknown, so check ${subject}. ${reason}.`
}

/**
 * @param {string} title
 * @param {string} warning
 * @param {string} action the label of the button that confirms
 * @param {Element[]} cards of the affected holders
 * @returns {Promise<boolean>}
 */
function confirm(title, warning, action, cards = []) {
  setText(byId('confirm-title'), title)
  byId('affected').replaceChildren(...cards)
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
