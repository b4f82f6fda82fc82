/** Renders the details of one name: the holders and the queue of its lock, and its rate limiter. */

import { createCard, createLocalCard } from './claim.mjs'
import { showLimiter } from './limiter.mjs'
import { byId, createLink, element, pluralize, sanitize, setText, updateChildren } from './text.mjs'

/** The dashboard serves its own copy of this section, because it may have no access to the internet. */
const MANUAL_SECTION = 'docs/errors.md#an-open-transaction'

/**
 * @param {import('../reply.js').NameReply} reply
 * @param {number} atMs the time of the data
 * @param {boolean} isLimiter the name is that of a rate limiter, even if the store has no entry of it
 */
export function showDetails(reply, atMs, isLimiter) {
  const { name, holders, usage, waiting, held, pending, allowRelease, rateLimiter, partOf, isQuota, turn, hint, stalledSlots } = reply
  setText(byId('name'), sanitize(name) || '(empty name)')
  const isIdleLimiter = isLimiter && rateLimiter === undefined
  const isUnused = holders + waiting === 0
  byId('wait-hint').hidden = hint === undefined || (isIdleLimiter && isUnused)
  updateChildren(byId('wait-hint'), [createHint(hint ?? '', stalledSlots)])

  byId('limiter').hidden = rateLimiter === undefined
  byId('idle-limiter').hidden = !isIdleLimiter
  if (rateLimiter !== undefined) showLimiter(rateLimiter)
  const hasLimiter = isLimiter || rateLimiter !== undefined
  byId('lock').hidden = hasLimiter && isUnused
  byId('same-name').hidden = !hasLimiter

  byId('part-of').hidden = partOf === undefined
  updateChildren(byId('parent'), partOf === undefined ? [] : [createLink(partOf, 'limiter')])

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
    held.map((claim) => createCard(claim, atMs, canRelease && holders > 1)),
  )
  updateChildren(
    byId('queue'),
    pending.map((claim) => (claim.position === undefined ? createLocalCard(claim, atMs) : createCard(claim, atMs))),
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
  return element('span', '', sanitize(hint.slice(0, -` ${target}.`.length)), ' ', link, '.')
}

function createManualLink() {
  const link = element('a', '', MANUAL_SECTION)
  link.setAttribute('href', 'open-transaction.html')
  return link
}
