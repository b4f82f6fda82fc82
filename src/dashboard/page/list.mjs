/** The list of names. */

import { drawChart } from './chart.mjs'
import { byId, counted, duration, element, linkTo, moment, placeOf, plain, renew, write } from './text.mjs'

/** @type {Map<string, HTMLElement>} */
const lines = new Map()

/**
 * @param {import('../reply.js').ListReply} reply
 * @param {string} search
 */
export function showList({ rows, found, names, history }, search) {
  const [, held, waiting] = history.at(-1) ?? [0, 0, 0]
  write(byId('held'), held.toLocaleString('en'))
  write(byId('waiting'), waiting.toLocaleString('en'))
  drawChart(history)
  const all = search === '' ? counted(found, 'name', 'names') : `${found.toLocaleString('en')} of ${counted(names, 'name', 'names')}`
  write(byId('found'), rows.length < found ? `${all}; the first ${rows.length} are shown. Search to see others.` : all)
  byId('found').hidden = names === 0
  byId('table').hidden = rows.length === 0
  byId('none').hidden = rows.length > 0
  write(byId('none'), names === 0 ? 'Nobody holds a lock, and nobody waits for one.' : 'No name, host, label or metadata has this in it.')
  arrange(rows)
}

/**
 * Updates the rows, and keeps those that stay, so that the focus stays too.
 *
 * @param {readonly import('../reply.js').LockListRow[]} rows
 */
function arrange(rows) {
  const focused = document.activeElement
  const shown = new Set(rows.map(({ name }) => name))
  for (const [name, line] of lines) {
    if (shown.has(name)) continue
    line.remove()
    lines.delete(name)
  }
  const body = byId('rows')
  for (const [i, row] of rows.entries()) {
    const fresh = lineOf(row)
    const line = lines.get(row.name) ?? fresh
    lines.set(row.name, line)
    renew(line, fresh)
    if (body.children[i] !== line) body.insertBefore(line, body.children[i] ?? null)
  }
  if (focused instanceof HTMLElement && focused !== document.activeElement && focused.isConnected) focused.focus({ preventScroll: true })
}

/** @param {Record<string, string>} metadata */
const textOf = (metadata) =>
  Object.entries(metadata)
    .map(([key, value]) => plain(`${key}=${value}`))
    .join(' ')

/** @param {string} name */
export const focusName = (name) => lines.get(name)?.querySelector('a')?.focus()

/** @param {import('../reply.js').LockListRow} row */
function lineOf({ name, holder, holders, waiting, waitedMs }) {
  const link = element('a', '', element('bdi', '', plain(name) || '(empty name)'))
  link.setAttribute('href', linkTo(name))
  const place = holder === undefined ? 'nobody' : placeOf(holder)
  const who = element('td', 'holder', element('bdi', 'who', holder?.label ? plain(holder.label) : place))
  if (holder?.label) who.append(element('bdi', 'small', place))
  if (holder?.metadata) who.append(element('bdi', 'small', textOf(holder.metadata)))
  if (holders > 1) who.append(element('span', 'small', `and ${counted(holders - 1, 'other', 'others')}`))
  const since = element('td', 'since', holder === undefined ? '' : duration(holder.heldMs ?? 0))
  if (holder !== undefined) since.append(element('span', 'small', `since ${moment(holder.heldMs ?? 0, {})}`))
  const queue = element('td', 'queue', element('span', waiting > 0 ? 'count' : 'zero', waiting.toLocaleString('en')))
  if (waiting > 0) queue.append(element('span', 'small', `for ${duration(waitedMs)}`))
  const line = element('tr', '', element('td', 'name', link), who, since, queue)
  // index.html says why.
  line.setAttribute('role', 'row')
  for (const cell of line.children) cell.setAttribute('role', 'cell')
  return line
}
