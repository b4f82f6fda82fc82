/** Releases a lock of somebody else, after a question. */

import { ask } from './ask.mjs'
import { byId, counted, duration, placeOf, plain, write } from './text.mjs'

const dialog = /** @type {HTMLDialogElement} */ (byId('sure'))
/** @type {(isSure: boolean) => void} settles the promise of the open question */
let decide = () => {}

/**
 * Asks, and then releases. Resolves to a message with the result; undefined: the question was cancelled.
 *
 * @param {import('../reply.js').NameReply} reply what the page showed: if the holder has changed since, nothing is released
 * @param {import('../../index.js').LockInfo} [one] release this holder alone
 */
export async function release({ name, held, holders, newestToken }, one) {
  const holder = one ?? held[0]
  if (holder === undefined || !(await isSure(name, holder, holders, one !== undefined))) return undefined
  /** @type {Record<string, string>} */
  const query = one === undefined ? { name, newestToken: String(newestToken) } : { name, holder: String(one.fencingToken) }
  const reply = await ask('release.json', query, { method: 'POST', headers: { 'x-halocksmith': 'release' } })
  const { released, error } = await reply.json()
  return reply.ok ? `Released. ${counted(released, 'holder was', 'holders were')} told.` : `Not released. ${error}`
}

/**
 * @param {string} name
 * @param {import('../../index.js').LockInfo} holder
 * @param {number} holders
 * @param {boolean} isOne other holders keep the lock
 */
function isSure(name, holder, holders, isOne) {
  write(
    byId('question'),
    holders === 1 || isOne ? `Release ${plain(name)}?` : `Release ${plain(name)} from all ${holders.toLocaleString('en')} holders?`,
  )
  const who = holder.label ? `${plain(holder.label)} (${placeOf(holder)})` : placeOf(holder)
  const since = duration(holder.heldMs ?? 0)
  const others = isOne && holders > 1 ? `, and ${counted(holders - 1, 'other keeps', 'others keep')} it` : ''
  const all =
    holders === 1 || isOne
      ? `${who} has held it for ${since}${others}`
      : `${who} and ${counted(holders - 1, 'other', 'others')} hold it, the first for ${since}`
  write(byId('warning'), `${all}. Work that is under way does not stop by itself, and whoever is next in the queue enters at once.`)
  dialog.showModal()
  decide(false)
  return new Promise((resolve) => {
    decide = resolve
  })
}

byId('no').addEventListener('click', () => dialog.close())
byId('yes').addEventListener('click', () => {
  decide(true)
  dialog.close()
})
// The event comes a little later, when the dialog may be open again for the next question.
dialog.addEventListener('close', () => dialog.open || decide(false))
