/** The fragment of the page's URL, which holds the whole view, so that a reload, Back and a shared link restore it. */

/**
 * @typedef {object} View
 * @property {string | null} name the lock or rate limiter whose details are shown, or null for the list
 * @property {string | null} type `limiter` if the name is that of a rate limiter. The store does not know one that is idle
 * @property {string} search
 * @property {string} sort
 */

/** @type {View} */
const DEFAULTS = { name: null, type: null, search: '', sort: 'waiting' }

/** People paste tokens without encoding them, so `+` and `&` are part of the token, unless a key of the view follows. */
const TOKEN = /(?:^#|&)token=(.*?)(?=&(?:name|type|search|sort)=|$)/

/** @returns {View} */
export function getView() {
  const params = new URLSearchParams(location.hash.replace(TOKEN, '').slice(1))
  const entries = Object.entries(DEFAULTS).map(([key, value]) => [key, params.get(key) ?? value])
  return Object.fromEntries(entries)
}

/** @param {Partial<View>} changes of the current view */
function encode(changes) {
  const view = { ...getView(), ...changes }
  const entries = Object.entries(view).filter(([key, value]) => value !== DEFAULTS[/** @type {keyof View} */ (key)])
  return String(new URLSearchParams(/** @type {string[][]} */ (entries)))
}

/** @param {Partial<View>} changes of the current view */
export const toHref = (changes) => `#${encode(changes)}`

/**
 * Changes the view without adding to the history.
 *
 * @param {Partial<View>} changes
 */
export function replaceView(changes) {
  const fragment = encode(changes)
  history.replaceState(null, '', location.pathname + location.search + (fragment && `#${fragment}`))
}

/** Returns the access token of a shared link, if any, and removes it from the address. */
export function takeToken() {
  const token = TOKEN.exec(location.hash)?.[1]
  if (token !== undefined) replaceView({})
  return token?.replace(/%([\da-f]{2})/gi, (_, code) => String.fromCharCode(Number.parseInt(code, 16)))
}
