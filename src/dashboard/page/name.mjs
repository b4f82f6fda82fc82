/** Renders the details of one name: the holders and the queue of its lock, and its rate limiter. */

import { showLimiter } from './limiter.mjs'
import {
  byId,
  createLink,
  element,
  field,
  formatDuration,
  formatHolder,
  formatLabeledProcess,
  formatTime,
  pluralize,
  sanitize,
  setText,
  updateChildren,
} from './text.mjs'

/** The dashboard serves its own copy of this section, because it may have no access to the internet. */
const MANUAL_SECTION = 'docs/errors.md#an-open-transaction'

/** @param {import('../reply.js').NameReply} reply */
export function showDetails(reply) {
  const { name, holders, usage, waiting, held, pending, allowRelease, rateLimiter, partOf, isQuota, turn, hint, stalledSlots } = reply
  setText(byId('name'), sanitize(name) || '(empty name)')
  byId('wait-hint').hidden = hint === undefined
  updateChildren(byId('wait-hint'), [createHint(hint ?? '', stalledSlots)])

  byId('limiter').hidden = rateLimiter === undefined
  if (rateLimiter !== undefined) showLimiter(rateLimiter)
  const isOnlyLimiter = rateLimiter !== undefined && holders + waiting === 0
  byId('lock').hidden = isOnlyLimiter
  byId('same-name').hidden = rateLimiter === undefined

  byId('part-of').hidden = partOf === undefined
  updateChildren(byId('parent'), partOf === undefined ? [] : [createLink(partOf)])

  byId('turn').hidden = turn === undefined
  setText(byId('turn-owner'), sanitize(turn?.owner ?? ''))
  updateChildren(byId('turn-lock'), turn === undefined ? [] : [createLink(turn.lock)])

  const hasQuota = rateLimiter !== undefined || isQuota
  // While the slots are stalled, the quota has room, so a reset would start no call.
  const needsSlots = stalledSlots !== undefined
  byId('reset').hidden = !allowRelease || !hasQuota || needsSlots
  byId('release-slots').hidden = !allowRelease || !needsSlots
  const canRelease = allowRelease && !isQuota
  byId('release').hidden = !canRelease || holders === 0
  setText(byId('release'), holders > 1 ? `Force release all ${holders.toLocaleString('en')}` : 'Force release')

  const inUse = usage === undefined ? '' : `, ${usage} in use`
  const listed = held.length < holders ? ` (the oldest ${held.length} are shown)` : ''
  setText(byId('holders'), holders === 0 ? 'No holders' : pluralize(holders, 'holder', 'holders') + inUse + listed)
  setText(byId('waiters'), waiting === 0 ? 'No waiters' : pluralize(waiting, 'waiter', 'waiters'))
  updateChildren(
    byId('holding'),
    held.map((claim) => createCard(claim, canRelease && holders > 1)),
  )
  updateChildren(
    byId('queue'),
    pending.map((claim) => (claim.position === undefined ? createLocalCard(claim) : createCard(claim, false))),
  )
}

/**
 * Returns a hint with a link to the lock or the section of the manual that ends it.
 *
 * @param {string} hint
 * @param {string | undefined} lockName
 */
function createHint(hint, lockName) {
  const target = lockName ?? MANUAL_SECTION
  if (!hint.endsWith(`${target}.`)) return element('span', '', sanitize(hint))

  const link = lockName === undefined ? createManualLink() : createLink(lockName)
  return element('span', '', sanitize(hint.slice(0, -`${target}.`.length)), link, '.')
}

function createManualLink() {
  const link = element('a', '', MANUAL_SECTION)
  link.setAttribute('href', 'open-transaction.html')
  return link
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
  const head = element('p', 'head', element('bdi', 'who', formatHolder(claim)))
  if (isWaiter) head.prepend(element('span', 'position', String(position)))
  head.append(isWaiter ? createAge('waiting', waitingMs) : createAge('held', heldMs))
  if (canRelease) head.append(element('button', 'danger', 'Release'))
  const fields = element('dl', 'fields')
  if (owner !== undefined) fields.append(field(isWaiter ? 'requested by' : 'acquired by', formatLabeledProcess(claim)))
  else if (label && host !== undefined) fields.append(field('host', sanitize(host)), field('PID', String(pid ?? 'unknown')))
  fields.append(field('mode', formatMode(claim)))
  if (!isWaiter) fields.append(field('fencing token', String(fencingToken ?? 'none')), field('lease', formatLease(expiresInMs)))
  if (claims > 1) fields.append(field('lock requests', claims.toLocaleString('en')))
  if (priority !== 0) fields.append(field('priority', String(priority)))
  for (const [key, value] of Object.entries(metadata)) fields.append(field(sanitize(key), sanitize(value)))
  return element('li', 'card', head, fields)
}

/**
 * Describes requests that wait in their process: one run, or the number of those whose owners are unknown.
 *
 * @param {import('../../index.js').LockInfo} claim
 */
function createLocalCard(claim) {
  const { owner, claims = 1, waitingMs } = claim
  const title = owner === undefined ? pluralize(claims, 'more request', 'more requests') : formatHolder(claim)
  const head = element('p', 'head', element('bdi', 'who', title))
  if (waitingMs !== undefined) head.append(createAge('waiting', waitingMs))
  return element('li', 'card', head, element('dl', 'fields', field('requested by', formatLabeledProcess(claim))))
}

/**
 * @param {string} state
 * @param {number} ageMs
 */
const createAge = (state, ageMs) => element('span', 'time', `${state} for ${formatDuration(ageMs)}, since ${formatTime(ageMs)}`)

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
