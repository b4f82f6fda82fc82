/** Renders a holder or waiter as a card. */

import { element, field, formatDuration, formatHolder, formatLabeledProcess, formatTime, pluralize, sanitize, withKey } from './text.mjs'

/**
 * @param {import('../../index.js').LockInfo} claim
 * @param {number} atMs the time of the data
 */
export function createCard(claim, atMs, canRelease = false) {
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
  const head = element('p', 'head', element('bdi', 'who', formatHolder(claim)))
  if (isWaiter) head.prepend(element('span', 'position', String(position)))
  head.append(isWaiter ? createAge('waiting', waitingMs, atMs) : createAge('held', heldMs, atMs))
  if (canRelease) head.append(element('button', 'danger', 'Release'))
  const fields = element('dl', 'fields')
  if (owner !== undefined) fields.append(field(isWaiter ? 'requested by' : 'acquired by', formatLabeledProcess(claim)))
  else if (label && host !== undefined) fields.append(field('host', sanitize(host)), field('PID', String(pid ?? 'unknown')))
  fields.append(field('mode', formatMode(claim)))
  if (!isWaiter) fields.append(field('fencing token', String(fencingToken ?? 'none')), field('lease', formatLease(expiresInMs)))
  if (claims > 1) fields.append(field('lock requests', claims.toLocaleString('en')))
  if (priority !== 0) fields.append(field('priority', String(priority)))
  for (const [key, value] of Object.entries(metadata)) fields.append(field(sanitize(key), sanitize(value)))
  const card = element('li', 'card', head, fields)
  // The token identifies the grant, so a button never passes to another holder.
  return canRelease ? withKey(String(fencingToken), card) : card
}

/**
 * Describes requests that wait in their process: one run, or the number of those whose owners are unknown.
 *
 * @param {import('../../index.js').LockInfo} claim
 * @param {number} atMs
 */
export function createLocalCard(claim, atMs) {
  const { owner, claims = 1, waitingMs } = claim
  const title = owner === undefined ? pluralize(claims, 'more request', 'more requests') : formatHolder(claim)
  const head = element('p', 'head', element('bdi', 'who', title))
  if (waitingMs !== undefined) head.append(createAge('waiting', waitingMs, atMs))
  return element('li', 'card', head, element('dl', 'fields', field('requested by', formatLabeledProcess(claim))))
}

/**
 * @param {string} state
 * @param {number} ageMs
 * @param {number} atMs
 */
const createAge = (state, ageMs, atMs) =>
  element('span', 'time', `${state} for ${formatDuration(ageMs)}, since ${formatTime(atMs - ageMs)}`)

/**
 * In the SQLite store, a lock has no expiry and is held until its process exits.
 *
 * @param {number | undefined} expiresInMs
 */
const formatLease = (expiresInMs) => (expiresInMs === undefined ? 'until the process exits' : `${formatDuration(expiresInMs)} left`)

/** @param {import('../../index.js').LockInfo} claim */
function formatMode({ mode, permits, limit, isLeader }) {
  if (isLeader) return 'leader election'
  if (mode === 'exclusive') return 'exclusive'
  return limit === null ? 'shared' : `${permits} of ${pluralize(limit, 'permit', 'permits')}`
}
