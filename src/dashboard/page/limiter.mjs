/** Renders the details of a rate limiter: its usage, and the processes that use it. */

import {
  byId,
  createLink,
  element,
  field,
  formatDuration,
  formatProcess,
  pluralize,
  sanitize,
  setText,
  updateChildren,
  withKey,
} from './text.mjs'

/**
 * Describes when the next call can start, or returns '' if the quota has room.
 *
 * @param {import('../../locks/limiter-summary.js').LimiterSummary} limiter
 */
export function formatLimiterState({ pausedMs, nextStartMs }) {
  if (pausedMs > 0) return `paused for ${formatRest(pausedMs)}`
  return nextStartMs > 0 ? `next in ${formatRest(nextStartMs)}` : ''
}

/** @param {import('../reply.js').LimiterDetails} limiter */
export function showLimiter(limiter) {
  const { locks, processes, processCount, waiting } = limiter
  const state = [waiting > 0 && `${waiting.toLocaleString('en')} waiting`, formatLimiterState(limiter)].filter(Boolean).join(', ')
  setText(byId('limiter-state'), state)
  byId('limiter-state').hidden = state === ''
  const limits = getLimits(limiter)
  const gauges = limits.map(({ title, key, limit }) => createGauge(title, limiter[key], limit))
  updateChildren(byId('gauges'), gauges)
  const listed = processes.length < processCount ? ` (the first ${processes.length} are shown)` : ''
  setText(byId('process-count'), pluralize(processCount, 'process', 'processes') + listed)
  updateChildren(
    byId('processes'),
    processes.map((usage) => createCard(usage, limits)),
  )
  updateChildren(
    byId('limiter-locks'),
    locks.map((name) => withKey(name, element('li', '', createLink(name)))),
  )
}

/**
 * Returns the limits that are set.
 *
 * @param {import('../reply.js').LimiterDetails} limiter
 */
function getLimits({ maxCalls, maxWeight, concurrency }) {
  const limits = /** @type {const} */ ([
    ['calls', 'calls', maxCalls],
    ['weight', 'weight', maxWeight],
    ['concurrency slots', 'slots', concurrency],
  ])
  return limits.flatMap(([title, key, limit]) => (limit === undefined ? [] : [{ title, key, limit }]))
}

/**
 * @param {string} title
 * @param {number} used
 * @param {number} limit
 */
function createGauge(title, used, limit) {
  const gauge = field(title, `${used.toLocaleString('en')} of ${limit.toLocaleString('en')}`)
  const bar = element('progress', used < limit ? '' : 'full')
  bar.setAttribute('value', String(used / limit))
  // The text has the same information.
  bar.setAttribute('aria-hidden', 'true')
  gauge.lastElementChild?.append(bar)
  return gauge
}

/**
 * @param {import('../../locks/limiter-summary.js').ProcessUsage} usage
 * @param {ReturnType<typeof getLimits>} limits
 */
function createCard(usage, limits) {
  const { process, waiting, pausedMs } = usage
  const head = element('p', 'head', element('bdi', 'who', process.label ? sanitize(process.label) : formatProcess(process)))
  if (pausedMs > 0) head.append(element('span', 'time', `its pause ends in ${formatRest(pausedMs)}`))
  const fields = element('dl', 'fields')
  if (process.label) fields.append(field('process', formatProcess(process)))
  fields.append(...limits.map(({ title, key }) => field(title, usage[key].toLocaleString('en'))))
  fields.append(field('waiting calls', waiting.toLocaleString('en')))
  return element('li', 'card', head, fields)
}

/**
 * Rounds up, so that a wait is never shown as 0 s.
 *
 * @param {number} ms
 */
const formatRest = (ms) => formatDuration(Math.ceil(ms / 1000) * 1000)
