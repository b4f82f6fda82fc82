/** Draws how many claims held and waited in the last minutes. */

import { byId, element } from './text.mjs'

const LONGEST_MS = 300_000
const SHORTEST_MS = 60_000
/** Points that are further apart are not joined, because nothing is known of the time between them. */
const GAP_MS = 15_000
const WIDTH = 600
const HEIGHT = 72
const SVG = 'http://www.w3.org/2000/svg'

/** @param {readonly import('../reply.js').HistoryPoint[]} history */
export function drawChart(history) {
  const most = Math.max(1, ...history.map(([, held, waiting]) => Math.max(held, waiting)))
  // As many whole minutes as there is data for.
  const spanMs = Math.min(LONGEST_MS, Math.max(1, Math.ceil((history[0]?.[0] ?? 0) / SHORTEST_MS)) * SHORTEST_MS)
  const svg = document.createElementNS(SVG, 'svg')
  svg.setAttribute('viewBox', `0 0 ${WIDTH} ${HEIGHT}`)
  svg.setAttribute('preserveAspectRatio', 'none')
  svg.setAttribute('aria-hidden', 'true')
  for (const [name, column] of /** @type {const} */ ([
    ['held', 1],
    ['waiting', 2],
  ])) {
    const path = document.createElementNS(SVG, 'path')
    path.setAttribute('class', name)
    path.setAttribute('d', lineOf(history, column, most, spanMs))
    svg.append(path)
  }
  const caption = element('figcaption', '', element('span', '', `${spanMs / 60_000} min ago`), element('span', '', 'now'))
  byId('chart').replaceChildren(element('span', 'most', most.toLocaleString('en')), svg, caption)
}

/**
 * @param {readonly import('../reply.js').HistoryPoint[]} history
 * @param {1 | 2} column
 * @param {number} most
 * @param {number} spanMs
 */
function lineOf(history, column, most, spanMs) {
  let beforeMs = Number.POSITIVE_INFINITY
  const steps = history.map((moment) => {
    const agoMs = moment[0]
    const x = (WIDTH * (1 - agoMs / spanMs)).toFixed(1)
    const y = (HEIGHT - 2 - (moment[column] / most) * (HEIGHT - 4)).toFixed(1)
    const isFirst = beforeMs - agoMs > GAP_MS
    beforeMs = agoMs
    // A line without length is drawn as a dot.
    return isFirst ? `M${x} ${y}h0` : `L${x} ${y}`
  })
  return steps.join('')
}
