/** The page of one name: who holds it, and its queue. */

import { byId, counted, duration, element, moment, placeOf, plain, renew, write } from './text.mjs'

/** @param {import('../reply.js').NameReply} reply */
export function showName({ name, holders, waiting, held, pending, allowRelease }) {
  write(byId('name'), plain(name) || '(empty name)')
  byId('release').hidden = !allowRelease || holders === 0
  write(byId('release'), holders > 1 ? `Release all ${holders.toLocaleString('en')} by force` : 'Release by force')
  write(byId('holders'), holders === 0 ? 'Nobody holds it' : counted(holders, 'holder', 'holders'))
  write(byId('waiters'), waiting === 0 ? 'Nobody waits' : `${waiting.toLocaleString('en')} waiting`)
  fill(byId('holding'), held, allowRelease && holders > 1)
  fill(byId('queue'), pending, false)
}

/**
 * Calls `act` with the index of a holder when its button is clicked.
 *
 * @param {(place: number) => void} act
 */
export function whenChosen(act) {
  const list = byId('holding')
  list.addEventListener('click', ({ target }) => {
    const card = target instanceof HTMLButtonElement ? target.closest('li') : null
    if (card !== null) act([...list.children].indexOf(card))
  })
}

/**
 * @param {HTMLElement} list
 * @param {readonly import('../../index.js').LockInfo[]} claims
 * @param {boolean} canRelease show a button for each of them
 */
function fill(list, claims, canRelease) {
  while (list.children.length > claims.length) list.lastElementChild?.remove()
  for (const [i, claim] of claims.entries()) {
    const fresh = itemOf(claim, canRelease)
    renew(list.children[i] ?? list.appendChild(fresh), fresh)
  }
}

/**
 * @param {import('../../index.js').LockInfo} claim
 * @param {boolean} canRelease
 */
function itemOf(claim, canRelease) {
  const {
    label,
    host,
    pid,
    position,
    claims = 1,
    heldMs = 0,
    waitingMs = 0,
    expiresInMs,
    fencingToken,
    priority = 0,
    metadata = {},
  } = claim
  const isWaiter = position !== undefined
  const head = element('p', 'head', element('bdi', 'who', label ? plain(label) : placeOf(claim)))
  if (isWaiter) head.prepend(element('span', 'position', String(position)))
  const time = isWaiter ? `waiting for ${duration(waitingMs)}` : `for ${duration(heldMs)}`
  head.append(element('span', 'time', `${time}, since ${moment(isWaiter ? waitingMs : heldMs)}`))
  if (canRelease) head.append(element('button', 'danger', 'Release'))
  const facts = element('dl', 'facts')
  if (label && host !== undefined) facts.append(fact('host', plain(host)), fact('process', String(pid ?? 'unknown')))
  facts.append(fact('mode', modeOf(claim)))
  if (!isWaiter) facts.append(fact('token', String(fencingToken ?? 'none')), fact('lease', leaseOf(expiresInMs)))
  if (claims > 1) facts.append(fact('claims', claims.toLocaleString('en')))
  if (priority !== 0) facts.append(fact('priority', String(priority)))
  for (const [key, value] of Object.entries(metadata)) facts.append(fact(plain(key), plain(value)))
  return element('li', 'card', head, facts)
}

/**
 * A lock in a file has no end while its process lives.
 *
 * @param {number | undefined} expiresInMs
 */
const leaseOf = (expiresInMs) => (expiresInMs === undefined ? 'while it lives' : `${duration(expiresInMs)} left`)

/** @param {import('../../index.js').LockInfo} claim */
function modeOf({ mode, permits, limit }) {
  if (mode === 'exclusive') return 'exclusive'
  return limit === null ? 'shared' : `${permits} of ${counted(limit, 'permit', 'permits')}`
}

/**
 * @param {string} name
 * @param {string} value
 */
const fact = (name, value) => element('div', '', element('dt', '', element('bdi', '', name)), element('dd', '', element('bdi', '', value)))
