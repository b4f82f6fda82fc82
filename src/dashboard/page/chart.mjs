/** Draws the number of holders and waiters over the last few minutes. */

import { byId, element, formatTime } from './text.mjs'

const MAX_SPAN_MS = 300_000
const MIN_SPAN_MS = 60_000
/** Points that are further apart are not connected, because there is no data between them. */
const MAX_GAP_MS = 15_000
const WIDTH = 600
const HEIGHT = 72
const SVG_NS = 'http://www.w3.org/2000/svg'

/**
 * @param {readonly import('../reply.js').HistoryPoint[]} history
 * @param {number} atMs the time of its last point
 */
export function drawChart(history, atMs) {
  const max = Math.max(1, ...history.map(([, held, waiting]) => Math.max(held, waiting)))
  // Round the time span up to whole minutes.
  const spanMs = Math.min(MAX_SPAN_MS, Math.max(1, Math.ceil((history[0]?.[0] ?? 0) / MIN_SPAN_MS)) * MIN_SPAN_MS)
  const svg = document.createElementNS(SVG_NS, 'svg')
  svg.setAttribute('viewBox', `0 0 ${WIDTH} ${HEIGHT}`)
  svg.setAttribute('preserveAspectRatio', 'none')
  svg.setAttribute('aria-hidden', 'true')
  for (const [name, column] of /** @type {const} */ ([
    ['held', 1],
    ['waiting', 2],
  ])) {
    const path = document.createElementNS(SVG_NS, 'path')
    path.setAttribute('class', name)
    path.setAttribute('d', toPathData(history, column, max, spanMs))
    svg.append(path)
  }
  const caption = element('figcaption', '', ...[atMs - spanMs, atMs].map((timeMs) => element('span', '', formatTime(timeMs))))
  byId('chart').replaceChildren(element('span', 'max', max.toLocaleString('en')), svg, caption)
}

/**
 * @param {readonly import('../reply.js').HistoryPoint[]} history
 * @param {1 | 2} column
 * @param {number} max
 * @param {number} spanMs
 */
function toPathData(history, column, max, spanMs) {
  let previousMs = Number.POSITIVE_INFINITY
  const steps = history.map((point) => {
    const agoMs = point[0]
    const x = (WIDTH * (1 - agoMs / spanMs)).toFixed(1)
    const y = (HEIGHT - 2 - (point[column] / max) * (HEIGHT - 4)).toFixed(1)
    const startsSegment = previousMs - agoMs > MAX_GAP_MS
    previousMs = agoMs
    // A zero-length line is drawn as a dot.
    return startsSegment ? `M${x} ${y}h0` : `L${x} ${y}`
  })
  return steps.join('')
}
