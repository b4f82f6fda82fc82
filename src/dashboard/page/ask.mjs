/** Sends requests to the dashboard's handler. The access token is kept in session storage, and never appears in a request URL. */

const STORAGE_KEY = 'halocksmith-token'

export const hasToken = () => sessionStorage.getItem(STORAGE_KEY) !== null

/**
 * A text that cannot be sent in a header is stored as empty, so that the server rejects it like any other wrong token.
 *
 * @param {string} token
 */
export const saveToken = (token) => sessionStorage.setItem(STORAGE_KEY, /^\s*([!-~]{1,8000})\s*$/.exec(token)?.[1] ?? '')

/**
 * Resolves to undefined unless the handler's reply arrives in time. A proxy may answer in its place, but not with JSON.
 *
 * @param {string} path a relative path, because the dashboard can be mounted anywhere
 * @param {Record<string, string>} query
 * @param {number} timeoutMs
 * @param {RequestInit & { headers?: Record<string, string> }} [options]
 * @returns {Promise<{ status: number, body: any } | undefined>}
 */
async function request(path, query, timeoutMs, options = {}) {
  // The page's URL may contain credentials for a proxy, and fetch() rejects URLs that are resolved against such a URL.
  const url = new URL(`${path}?${new URLSearchParams(query)}`, location.origin + location.pathname)
  // Browsers use `Authorization` for those credentials. This header is sent even without a token, to identify requests from the page.
  const headers = { ...options.headers, 'x-halocksmith-token': sessionStorage.getItem(STORAGE_KEY) ?? '' }
  try {
    const response = await fetch(url, { ...options, headers, signal: AbortSignal.timeout(timeoutMs) })
    return { status: response.status, body: await response.json() }
  } catch {
    return undefined
  }
}

/** The handler waits for a slow store for half of this time. */
const READ_TIMEOUT_MS = 6000
/** The handler may first wait eight seconds to confirm the holder. */
const CHANGE_TIMEOUT_MS = 20_000

/**
 * During a deploy, the request may reach a server of 3.5.3, which gives this answer only with `runs`.
 *
 * @param {Record<string, string>} query
 */
export const readLocks = (query) => request('locks.json', { ...query, runs: 'true' }, READ_TIMEOUT_MS)

/** @param {Record<string, string>} query */
export const changeLock = (query) =>
  request('release.json', query, CHANGE_TIMEOUT_MS, { method: 'POST', headers: { 'x-halocksmith': 'release' } })

/**
 * Returns when the data of a reply that has just arrived was true, by this browser's clock.
 *
 * @param {import('../reply.js').BaseReply} reply
 */
export const getDataTimeMs = ({ ageMs = 0 }) => Date.now() - ageMs
