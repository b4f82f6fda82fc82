/** Makes texts and elements. Texts from the server were written by others, and never become markup. */

/**
 * Shows invisible characters, and those that change the direction of text, as their codes, so that no name looks like another.
 *
 * @param {string} text
 */
export function plain(text) {
  return text.replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, (character) => {
    return `\\u${(character.codePointAt(0) ?? 0).toString(16).padStart(4, '0')}`
  })
}

/**
 * A duration in at most two units: `1 h 5 min`, `12 s`.
 *
 * @param {number} ms
 */
export function duration(ms) {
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
  const shown = units.slice(first, first + 2).filter(([count]) => count > 0)
  return shown.map(([count, unit]) => `${count} ${unit}`).join(' ')
}

/**
 * The time of day `agoMs` ago, as it is in logs, with the date if that was not today.
 *
 * @param {number} agoMs
 * @param {Intl.DateTimeFormatOptions} [seconds]
 */
export function moment(agoMs, seconds = { second: '2-digit' }) {
  const then = new Date(Date.now() - agoMs)
  const time = then.toLocaleTimeString('en', { hour: '2-digit', minute: '2-digit', hourCycle: 'h23', ...seconds })
  const isToday = then.toDateString() === new Date().toDateString()
  return isToday ? time : `${then.toLocaleDateString('en', { day: 'numeric', month: 'short' })}, ${time}`
}

/**
 * @param {number} count
 * @param {string} one
 * @param {string} many
 */
export const counted = (count, one, many) => `${count.toLocaleString('en')} ${count === 1 ? one : many}`

/**
 * The address of a name's page.
 *
 * @param {string} name
 */
export const linkTo = (name) => `#${new URLSearchParams({ name })}`

/** @param {import('../../index.js').LockInfo} claim */
export function placeOf({ host, pid }) {
  return host === undefined ? 'unknown process' : `${plain(host)}, process ${pid ?? 'unknown'}`
}

/** @param {string} id */
export function byId(id) {
  const found = document.getElementById(id)
  if (found === null) throw new Error(`there is no element ${id}`)
  return found
}

/**
 * Makes an element with a class and content.
 *
 * @param {string} tag
 * @param {string} className
 * @param {...(Node | string)} content
 */
export function element(tag, className, ...content) {
  const made = document.createElement(tag)
  if (className !== '') made.className = className
  made.append(...content)
  return made
}

/**
 * Writes a text only if it has changed, because a screen reader would read it again, and a selection would be lost.
 *
 * @param {Element} into
 * @param {string} text
 */
export function write(into, text) {
  if (into.textContent !== text) into.textContent = text
}

/**
 * Makes an element equal to a new one, and changes only what differs, so that focus and selection stay.
 *
 * @param {Node} old
 * @param {Node} fresh
 */
export function renew(old, fresh) {
  if (old.isEqualNode(fresh)) return
  if (old instanceof Text && fresh instanceof Text) {
    old.data = fresh.data
  } else if (old instanceof Element && fresh instanceof Element && old.childNodes.length === fresh.childNodes.length) {
    old.className = fresh.className
    for (const [i, child] of [...fresh.childNodes].entries()) renew(/** @type {Node} */ (old.childNodes[i]), child)
  } else {
    old.parentNode?.replaceChild(fresh, old)
  }
}
