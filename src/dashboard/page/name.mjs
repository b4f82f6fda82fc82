/** Renders the details of one lock: its holders and its queue. */

import { byId, element, formatDuration, formatProcess, formatTime, patch, pluralize, sanitize, setText } from './text.mjs'

/** @param {import('../reply.js').NameReply} reply */
export function showDetails({ name, holders, usage, waiting, held, pending, allowRelease }) {
  setText(byId('name'), sanitize(name) || '(empty name)')
  byId('release').hidden = !allowRelease || holders === 0
  setText(byId('release'), holders > 1 ? `Force release all ${holders.toLocaleString('en')}` : 'Force release')
  const inUse = usage === undefined ? '' : `, ${usage} in use`
  const listed = held.length < holders ? ` (the oldest ${held.length} are shown)` : ''
  setText(byId('holders'), holders === 0 ? 'No holders' : pluralize(holders, 'holder', 'holders') + inUse + listed)
  setText(byId('waiters'), waiting === 0 ? 'No waiters' : pluralize(waiting, 'waiter', 'waiters'))
  updateList(byId('holding'), held, allowRelease && holders > 1)
  updateList(byId('queue'), pending, false)
}

/**
 * Calls `listener` with a holder's index when that holder's release button is clicked.
 *
 * @param {(index: number) => void} listener
 */
export function onReleaseHolder(listener) {
  const list = byId('holding')
  list.addEventListener('click', ({ target }) => {
    const card = target instanceof HTMLButtonElement ? target.closest('li') : null
    if (card !== null) listener([...list.children].indexOf(card))
  })
}

/**
 * @param {HTMLElement} list
 * @param {readonly import('../../index.js').LockInfo[]} claims
 * @param {boolean} canRelease whether each claim gets a release button
 */
function updateList(list, claims, canRelease) {
  while (list.children.length > claims.length) list.lastElementChild?.remove()
  for (const [i, claim] of claims.entries()) {
    const next = createCard(claim, canRelease)
    patch(list.children[i] ?? list.appendChild(next), next)
  }
}

/**
 * @param {import('../../index.js').LockInfo} claim
 * @param {boolean} canRelease
 */
function createCard(claim, canRelease) {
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
    owner,
    metadata = {},
  } = claim
  const isWaiter = position !== undefined
  const head = element('p', 'head', element('bdi', 'who', label ? sanitize(label) : formatProcess(claim)))
  if (isWaiter) head.prepend(element('span', 'position', String(position)))
  const time = isWaiter ? `waiting for ${formatDuration(waitingMs)}` : `held for ${formatDuration(heldMs)}`
  head.append(element('span', 'time', `${time}, since ${formatTime(isWaiter ? waitingMs : heldMs)}`))
  if (canRelease) head.append(element('button', 'danger', 'Release'))
  const fields = element('dl', 'fields')
  if (label && host !== undefined) fields.append(field('host', sanitize(host)), field('PID', String(pid ?? 'unknown')))
  if (owner !== undefined) fields.append(field('owner', sanitize(owner)))
  fields.append(field('mode', formatMode(claim)))
  if (!isWaiter) fields.append(field('fencing token', String(fencingToken ?? 'none')), field('lease', formatLease(expiresInMs)))
  if (claims > 1) fields.append(field('lock requests', claims.toLocaleString('en')))
  if (priority !== 0) fields.append(field('priority', String(priority)))
  for (const [key, value] of Object.entries(metadata)) fields.append(field(sanitize(key), sanitize(value)))
  return element('li', 'card', head, fields)
}

/**
 * In the SQLite store, a lock has no expiry and is held until its process exits.
 *
 * @param {number | undefined} expiresInMs
 */
const formatLease = (expiresInMs) => (expiresInMs === undefined ? 'until the process exits' : `${formatDuration(expiresInMs)} left`)

/** @param {import('../../index.js').LockInfo} claim */
function formatMode({ mode, permits, limit }) {
  if (mode === 'exclusive') return 'exclusive'
  return limit === null ? 'shared' : `${permits} of ${pluralize(limit, 'permit', 'permits')}`
}

/**
 * @param {string} name
 * @param {string} value
 */
const field = (name, value) => element('div', '', element('dt', '', element('bdi', '', name)), element('dd', '', element('bdi', '', value)))
