/** Renders the list of locks and rate limiters. */

import { drawChart } from './chart.mjs'
import { formatLimiterState } from './limiter.mjs'
import {
  byId,
  createLink,
  element,
  formatDuration,
  formatHolder,
  formatLabeledProcess,
  formatProcess,
  formatTime,
  pluralize,
  sanitize,
  setText,
  updateChildren,
  withKey,
} from './text.mjs'

/**
 * @param {import('../reply.js').ListReply} reply
 * @param {number} atMs the time of the data
 * @param {string} search the search that the reply answers
 */
export function showList({ rows, found, names, history }, atMs, search) {
  const [, held, waiting] = history.at(-1) ?? [0, 0, 0]
  setText(byId('held'), held.toLocaleString('en'))
  setText(byId('waiting'), waiting.toLocaleString('en'))
  drawChart(history, atMs)
  const all = pluralize(names, 'lock', 'locks')
  const total = search === '' ? all : `${found.toLocaleString('en')} of ${all}, for "${sanitize(search)}"`
  setText(byId('match-count'), rows.length < found ? `${total}. Showing the first ${rows.length}; search to find others.` : total)
  byId('match-count').hidden = names === 0
  byId('table').hidden = rows.length === 0
  byId('empty').hidden = rows.length > 0
  setText(byId('empty'), names === 0 ? 'No locks are held or requested.' : 'No locks match the search.')
  updateChildren(
    byId('rows'),
    rows.map((row) => createRow(row, atMs)),
  )
}

/** @param {Record<string, string>} metadata */
const formatMetadata = (metadata) =>
  Object.entries(metadata)
    .map(([key, value]) => sanitize(`${key}=${value}`))
    .join(' ')

/** @param {string} name */
export function focusLock(name) {
  const row = [...byId('rows').querySelectorAll('tr')].find(({ dataset }) =>
    [`lock ${name}`, `limiter ${name}`].includes(dataset.key ?? ''),
  )
  row?.querySelector('a')?.focus()
}

/**
 * @param {import('../reply.js').LockListRow} row
 * @param {number} atMs
 */
function createRow(row, atMs) {
  const { name, holder, usage, waiting, waitedMs, rateLimiter, isStalled } = row
  const type = rateLimiter === undefined ? null : 'limiter'
  const nameCell = element('td', 'name', createLink(name, type))
  if (rateLimiter !== undefined) nameCell.append(element('span', 'small', 'rate limiter'))
  else if (holder?.isLeader) nameCell.append(element('span', 'small', 'leader election'))
  else if (usage !== undefined) nameCell.append(element('span', 'small', `${usage} in use`))
  const queueCell = element('td', 'queue', element('span', getCountClass(row), waiting.toLocaleString('en')))
  if (waiting > 0) queueCell.append(element('span', 'small', `for ${formatDuration(waitedMs)}`))
  if (isStalled) queueCell.append(element('span', 'small stalled', 'not moving'))
  const cells = rateLimiter === undefined ? createHolderCells(row, atMs) : createLimiterCells(rateLimiter, usage)
  const tr = element('tr', '', nameCell, ...cells, queueCell)
  // Explicit roles, for the reason given in index.html.
  tr.setAttribute('role', 'row')
  for (const cell of tr.children) cell.setAttribute('role', 'cell')
  // A lock and a rate limiter can have the same name.
  return withKey(`${type ?? 'lock'} ${name}`, tr)
}

/** @param {import('../reply.js').LockListRow} row */
function getCountClass({ waiting, isStalled }) {
  if (isStalled) return 'count stalled'
  return waiting > 0 ? 'count' : 'zero'
}

/** @param {import('../../locks/limiter-summary.js').LimiterSummary} limiter */
function createLimiterCells(limiter, usage = '') {
  const usageCell = element('td', 'holder', ...usage.split(', ').map((limit) => element('div', 'who', limit)))
  const state = formatLimiterState(limiter)
  if (state !== '') usageCell.append(element('span', limiter.pausedMs > 0 ? 'small paused' : 'small', state))
  return [usageCell, element('td', 'since')]
}

/**
 * @param {import('../reply.js').LockListRow} row
 * @param {number} atMs
 */
function createHolderCells({ holder, holders, mayBeGuarded }, atMs) {
  const holderCell = element('td', 'holder', element('bdi', 'who', holder === undefined ? 'none' : formatHolder(holder)))
  if (holder?.owner !== undefined) holderCell.append(element('bdi', 'small', `acquired by ${formatLabeledProcess(holder)}`))
  else if (holder?.label) holderCell.append(element('bdi', 'small', formatProcess(holder)))
  if (holder?.metadata) holderCell.append(element('bdi', 'small', formatMetadata(holder.metadata)))
  if (holders > 1) holderCell.append(element('span', 'small', `and ${pluralize(holders - 1, 'other', 'others')}`))
  if (mayBeGuarded) holderCell.append(element('span', 'small', 'an open transaction may block it'))
  const durationCell = element('td', 'since', holder === undefined ? '' : formatDuration(holder.heldMs ?? 0))
  if (holder !== undefined) durationCell.append(element('span', 'small', `since ${formatTime(atMs - (holder.heldMs ?? 0), {})}`))
  return [holderCell, durationCell]
}
