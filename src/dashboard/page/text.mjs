/** Formatting and DOM helpers. Strings from the store are untrusted, and are never parsed as HTML. */

import { toHref } from './address.mjs'

/** A joiner between emoji or the letters of a script that needs one, and the tags of a regional flag. */
const VISIBLE =
  /(?<=[\p{scx=Arab}\p{M}\p{ExtPict}\p{EMod}])[\u200c\u200d](?=[^\P{L}\p{sc=Latn}]|\p{ExtPict})|\u{1f3f4}[\u{e0061}-\u{e007a}]{5}\u{e007f}/u
/** Control characters, and spaces other than a single ordinary one inside the text. */
const INVISIBLE = /(?<= )[ ]|^ | $|(?! )[\p{Cc}\p{Cf}\p{Z}]/u
const ESCAPED = new RegExp(`(${VISIBLE.source})|${INVISIBLE.source}`, 'gu')

/**
 * Escapes invisible and bidirectional control characters, so that one name cannot pass for another.
 *
 * @param {string} text
 */
export const sanitize = (text) =>
  text.replace(ESCAPED, (character, visible) => visible ?? `\\u${(character.codePointAt(0) ?? 0).toString(16).padStart(4, '0')}`)

/**
 * Formats a duration with at most two units: `1 h 5 min`, `12 s`.
 *
 * @param {number} ms
 */
export function formatDuration(ms) {
  const seconds = Math.max(0, Math.floor(ms / 1000))
  /** @type {[number, string][]} */
  const units = [
    [Math.floor(seconds / 86400), 'd'],
    [Math.floor(seconds / 3600) % 24, 'h'],
    [Math.floor(seconds / 60) % 60, 'min'],
    [seconds % 60, 's'],
  ]
  const first = units.findIndex(([count]) => count > 0)
  if (first === -1) return '0 s'
  const parts = units.slice(first, first + 2).filter(([count]) => count > 0)
  return parts.map(([count, unit]) => `${count} ${unit}`).join(' ')
}

/**
 * Formats a time in 24-hour notation, as logs do, with the date unless it is today.
 *
 * @param {number} atMs
 * @param {Intl.DateTimeFormatOptions} [seconds]
 */
export function formatTime(atMs, seconds = { second: '2-digit' }) {
  const date = new Date(atMs)
  const time = date.toLocaleTimeString('en', { hour: '2-digit', minute: '2-digit', hourCycle: 'h23', ...seconds })
  const isToday = date.toDateString() === new Date().toDateString()
  return isToday ? time : `${date.toLocaleDateString('en', { day: 'numeric', month: 'short' })}, ${time}`
}

/**
 * @param {number} count
 * @param {string} singular
 * @param {string} plural
 */
export const pluralize = (count, singular, plural) => `${count.toLocaleString('en')} ${count === 1 ? singular : plural}`

/**
 * Returns a link to the details of a lock or a rate limiter.
 *
 * @param {string} name
 * @param {'limiter' | null} type
 */
export function createLink(name, type = null) {
  const link = element('a', '', element('bdi', '', sanitize(name) || '(empty name)'))
  link.setAttribute('href', toHref({ name, type }))
  return link
}

/**
 * Returns a term and its value, for a description list.
 *
 * @param {string} name
 * @param {string} value
 */
export const field = (name, value) =>
  element('div', '', element('dt', '', element('bdi', '', name)), element('dd', '', element('bdi', '', value)))

/** @param {Pick<import('../../index.js').LockInfo, 'host' | 'pid'>} claim */
export function formatProcess({ host, pid }) {
  // The sum of the processes that have no share of their own in a rate limiter.
  if (host === '*') return 'any host'
  return host === undefined ? 'unknown process' : `${sanitize(host)}, PID ${pid ?? 'unknown'}`
}

/** @param {import('../../index.js').LockInfo} claim */
export const formatLabeledProcess = (claim) => (claim.label ? `${sanitize(claim.label)} (${formatProcess(claim)})` : formatProcess(claim))

/**
 * Names whom a lock or a request belongs to. A lock with an owner outlives the process that acquired it, so the owner takes precedence.
 *
 * @param {import('../../index.js').LockInfo} claim
 */
export function formatHolder(claim) {
  if (claim.owner !== undefined) return `owner ${sanitize(claim.owner)}`
  return claim.label ? sanitize(claim.label) : formatProcess(claim)
}

/** @param {string} id */
export function byId(id) {
  const node = document.getElementById(id)
  if (node === null) throw new Error(`Element #${id} not found`)
  return node
}

/**
 * Creates an element with a class and children.
 *
 * @param {string} tag
 * @param {string} className
 * @param {...(Node | string)} children
 */
export function element(tag, className, ...children) {
  const node = document.createElement(tag)
  if (className !== '') node.className = className
  node.append(...children)
  return node
}

/**
 * Sets the text only if it has changed, because a screen reader would announce it again and the selection would be lost.
 *
 * @param {Element} target
 * @param {string} text
 */
export function setText(target, text) {
  if (target.textContent !== text) target.textContent = text
}

/**
 * Gives an element an identity for {@link updateChildren}.
 *
 * @param {string} key
 * @param {HTMLElement} node
 */
export function withKey(key, node) {
  node.dataset.key = key
  return node
}

/**
 * Updates the children of `parent` in place. A child is reused for the one with the same key, or without keys, the same position.
 *
 * @param {Element} parent
 * @param {readonly Element[]} children
 */
export function updateChildren(parent, children) {
  const focused = document.activeElement
  const byKey = (/** @type {readonly Element[]} */ nodes) => new Map(nodes.map((node, i) => [node.getAttribute('data-key') ?? i, node]))
  const [existing, wanted] = [byKey([...parent.children]), byKey(children)]
  for (const [key, node] of existing) if (!wanted.has(key)) node.remove()
  for (const [i, [key, next]] of [...wanted].entries()) {
    const current = existing.get(key) ?? next
    if (parent.children[i] !== current) parent.insertBefore(current, parent.children[i] ?? null)
    patch(current, next)
  }
  // Moving an element removes its focus.
  if (focused instanceof HTMLElement && focused !== document.activeElement && focused.isConnected) focused.focus({ preventScroll: true })
}

/**
 * Updates `current` to match `next`. Changes only the nodes that differ, to preserve focus and selection.
 *
 * @param {Node} current
 * @param {Node} next
 */
function patch(current, next) {
  if (current.isEqualNode(next)) return
  if (current instanceof Text && next instanceof Text) {
    current.data = next.data
  } else if (
    current instanceof Element &&
    next instanceof Element &&
    current.tagName === next.tagName &&
    current.childNodes.length === next.childNodes.length
  ) {
    current.className = next.className
    for (const { name, value } of next.attributes) current.setAttribute(name, value)
    for (const [i, child] of [...next.childNodes].entries()) patch(/** @type {Node} */ (current.childNodes[i]), child)
  } else {
    current.parentNode?.replaceChild(next, current)
  }
}
