/** Sends requests to the dashboard's handler. The access token is kept in session storage, and never appears in a request URL. */

const STORAGE_KEY = 'halocksmith-token'

export const hasToken = () => sessionStorage.getItem(STORAGE_KEY) !== null

/** @param {string} token */
export const saveToken = (token) => sessionStorage.setItem(STORAGE_KEY, token)

/**
 * @param {string} path a relative path, because the dashboard can be mounted anywhere
 * @param {Record<string, string>} query
 * @param {RequestInit & { headers?: Record<string, string> }} [options]
 */
export async function request(path, query, options = {}) {
  const token = sessionStorage.getItem(STORAGE_KEY) ?? ''
  // The page's URL may contain credentials for a proxy, and fetch() rejects URLs that are resolved against such a URL.
  const url = new URL(`${path}?${new URLSearchParams(query)}`, location.origin + location.pathname)
  // Browsers use `Authorization` for those credentials. This header is sent even without a token, to identify requests from the page.
  return fetch(url, { ...options, headers: { ...options.headers, 'x-halocksmith-token': token } })
}
