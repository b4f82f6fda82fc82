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
  patch,
  pluralize,
  sanitize,
  setText,
} from './text.mjs'

/** @type {Map<string, HTMLElement>} */
const rowElements = new Map()

/**
 * A lock and a rate limiter can have the same name.
 *
 * @param {Pick<import('../reply.js').LockListRow, 'name' | 'rateLimiter'>} row
 */
const getKey = ({ name, rateLimiter }) => `${rateLimiter === undefined ? 'lock' : 'limiter'} ${name}`

/**
 * @param {import('../reply.js').ListReply} reply
 * @param {string} search
 */
export function showList({ rows, found, names, history }, search) {
  const [, held, waiting] = history.at(-1) ?? [0, 0, 0]
  setText(byId('held'), held.toLocaleString('en'))
  setText(byId('waiting'), waiting.toLocaleString('en'))
  drawChart(history)
  const total = search === '' ? pluralize(found, 'lock', 'locks') : `${found.toLocaleString('en')} of ${pluralize(names, 'lock', 'locks')}`
  setText(byId('match-count'), rows.length < found ? `${total}. Showing the first ${rows.length}; search to find others.` : total)
  byId('match-count').hidden = names === 0
  byId('table').hidden = rows.length === 0
  byId('empty').hidden = rows.length > 0
  setText(byId('empty'), names === 0 ? 'No locks are held or requested.' : 'No locks match the search.')
  updateRows(rows)
}

/**
 * Updates the table in place. Existing rows are reused, so that they keep the keyboard focus.
 *
 * @param {readonly import('../reply.js').LockListRow[]} rows
 */
function updateRows(rows) {
  const focused = document.activeElement
  const keys = new Set(rows.map(getKey))
  for (const [key, tr] of rowElements) {
    if (keys.has(key)) continue
    tr.remove()
    rowElements.delete(key)
  }
  const body = byId('rows')
  for (const [i, row] of rows.entries()) {
    const next = createRow(row)
    const tr = rowElements.get(getKey(row)) ?? next
    rowElements.set(getKey(row), tr)
    patch(tr, next)
    if (body.children[i] !== tr) body.insertBefore(tr, body.children[i] ?? null)
  }
  if (focused instanceof HTMLElement && focused !== document.activeElement && focused.isConnected) focused.focus({ preventScroll: true })
}

/** @param {Record<string, string>} metadata */
const formatMetadata = (metadata) =>
  Object.entries(metadata)
    .map(([key, value]) => sanitize(`${key}=${value}`))
    .join(' ')

/** @param {string} name */
export const focusLock = (name) => (rowElements.get(`lock ${name}`) ?? rowElements.get(`limiter ${name}`))?.querySelector('a')?.focus()

/** @param {import('../reply.js').LockListRow} row */
function createRow(row) {
  const { name, usage, waiting, waitedMs, rateLimiter, isStalled } = row
  const nameCell = element('td', 'name', createLink(name))
  if (rateLimiter !== undefined) nameCell.append(element('span', 'small', 'rate limiter'))
  else if (usage !== undefined) nameCell.append(element('span', 'small', `${usage} in use`))
  const queueCell = element('td', 'queue', element('span', getCountClass(row), waiting.toLocaleString('en')))
  if (waiting > 0) queueCell.append(element('span', 'small', `for ${formatDuration(waitedMs)}`))
  if (isStalled) queueCell.append(element('span', 'small stalled', 'not moving'))
  const cells = rateLimiter === undefined ? createHolderCells(row) : createLimiterCells(rateLimiter, usage)
  const tr = element('tr', '', nameCell, ...cells, queueCell)
  // Explicit roles, for the reason given in index.html.
  tr.setAttribute('role', 'row')
  for (const cell of tr.children) cell.setAttribute('role', 'cell')
  return tr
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

/** @param {import('../reply.js').LockListRow} row */
function createHolderCells({ holder, holders, mayBeGuarded }) {
  const holderCell = element('td', 'holder', element('bdi', 'who', holder === undefined ? 'none' : formatHolder(holder)))
  if (holder?.owner !== undefined) holderCell.append(element('bdi', 'small', `acquired by ${formatLabeledProcess(holder)}`))
  else if (holder?.label) holderCell.append(element('bdi', 'small', formatProcess(holder)))
  if (holder?.metadata) holderCell.append(element('bdi', 'small', formatMetadata(holder.metadata)))
  if (holders > 1) holderCell.append(element('span', 'small', `and ${pluralize(holders - 1, 'other', 'others')}`))
  if (mayBeGuarded) holderCell.append(element('span', 'small', 'an open transaction may block it'))
  const durationCell = element('td', 'since', holder === undefined ? '' : formatDuration(holder.heldMs ?? 0))
  if (holder !== undefined) durationCell.append(element('span', 'small', `since ${formatTime(holder.heldMs ?? 0, {})}`))
  return [holderCell, durationCell]
}
