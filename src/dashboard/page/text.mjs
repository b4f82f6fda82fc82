/** Formatting and DOM helpers. Strings from the store are untrusted, and are never parsed as HTML. */

/**
 * Escapes invisible and bidirectional control characters, so that one name cannot pass for another.
 *
 * @param {string} text
 */
export function sanitize(text) {
  return text.replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, (character) => {
    return `\\u${(character.codePointAt(0) ?? 0).toString(16).padStart(4, '0')}`
  })
}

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
 * Formats the time `agoMs` ago in 24-hour notation, as logs do, with the date unless it is today.
 *
 * @param {number} agoMs
 * @param {Intl.DateTimeFormatOptions} [seconds]
 */
export function formatTime(agoMs, seconds = { second: '2-digit' }) {
  const date = new Date(Date.now() - agoMs)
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
 */
export function createLink(name) {
  const link = element('a', '', element('bdi', '', sanitize(name) || '(empty name)'))
  link.setAttribute('href', `#${new URLSearchParams({ name })}`)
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
 * Updates the children of `parent` in place.
 *
 * @param {Element} parent
 * @param {readonly Element[]} children
 */
export function updateChildren(parent, children) {
  while (parent.children.length > children.length) parent.lastElementChild?.remove()
  for (const [i, next] of children.entries()) patch(parent.children[i] ?? parent.appendChild(next), next)
}

/**
 * Updates `current` to match `next`. Changes only the nodes that differ, to preserve focus and selection.
 *
 * @param {Node} current
 * @param {Node} next
 */
export function patch(current, next) {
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
