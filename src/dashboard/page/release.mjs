/** Force-releases a lock after the user confirms. */

import { request } from './ask.mjs'
import { byId, formatDuration, formatProcess, pluralize, sanitize, setText } from './text.mjs'

const dialog = /** @type {HTMLDialogElement} */ (byId('confirm'))
/** @type {(confirmed: boolean) => void} resolves the promise of the open dialog */
let resolveDialog = () => {}

/**
 * Prompts for confirmation and releases the lock. Resolves to a status message, or to undefined if the user cancels.
 *
 * @param {import('../reply.js').NameReply} reply the rendered state. Nothing is released if the holders have changed since.
 * @param {import('../../index.js').LockInfo} [selected] the only holder to release
 */
export async function release({ name, held, holders, newestToken }, selected) {
  const holder = selected ?? held[0]
  if (holder === undefined || !(await confirmRelease(name, holder, holders, selected !== undefined))) return undefined
  /** @type {Record<string, string>} */
  const query = selected === undefined ? { name, newestToken: String(newestToken) } : { name, holder: String(selected.fencingToken) }
  const response = await request('release.json', query, { method: 'POST', headers: { 'x-halocksmith': 'release' } })
  const { released, error } = await response.json()
  return response.ok ? `Released ${pluralize(released, 'holder', 'holders')}.` : `The lock was not released. ${error}`
}

/**
 * @param {string} name
 * @param {import('../../index.js').LockInfo} holder
 * @param {number} holders
 * @param {boolean} isSingle whether other holders keep the lock
 */
function confirmRelease(name, holder, holders, isSingle) {
  const releasesAll = holders > 1 && !isSingle
  const scope = releasesAll ? ` from all ${holders.toLocaleString('en')} holders` : ''
  setText(byId('confirm-title'), `Force-release ${sanitize(name)}${scope}?`)
  const holderName = holder.label ? `${sanitize(holder.label)} (${formatProcess(holder)})` : formatProcess(holder)
  const heldFor = formatDuration(holder.heldMs ?? 0)
  const others = holders > 1 ? ` ${pluralize(holders - 1, 'other holder keeps', 'other holders keep')} the lock.` : ''
  const summary = releasesAll
    ? `The oldest holder, ${holderName}, has held the lock for ${heldFor}.`
    : `${holderName} has held the lock for ${heldFor}.${others}`
  setText(byId('warning'), `${summary} Work in progress is not stopped, and the next waiter acquires the lock immediately.`)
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
