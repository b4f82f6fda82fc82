/** Requests to the handler, with the token if there is one. The tab keeps it until it is closed, and it is never part of an address. */

const KEY = 'halocksmith-token'

export const hasToken = () => sessionStorage.getItem(KEY) !== null

/** @param {string} token */
export const keepToken = (token) => sessionStorage.setItem(KEY, token)

/**
 * @param {string} path relative, because the page may be under any path
 * @param {Record<string, string>} query
 * @param {RequestInit & { headers?: Record<string, string> }} [options]
 */
export async function ask(path, query, options = {}) {
  const token = sessionStorage.getItem(KEY) ?? ''
  // The page's own address may contain a user and password for a proxy. Browsers refuse to fetch addresses relative to that.
  const url = new URL(`${path}?${new URLSearchParams(query)}`, location.origin + location.pathname)
  /** @param {Record<string, string>} header */
  const send = (header) => fetch(url, { ...options, headers: { ...options.headers, ...header } })
  // Not in `Authorization`, where the browser puts that password. Sent even without a token, because it shows that the request is from this page.
  const reply = await send({ 'x-halocksmith-token': token })
  const isOlder = reply.status === 401 && reply.headers.get('www-authenticate') === 'Bearer'
  // During a deploy an older version may answer, which expects the token in `Authorization`.
  return isOlder && token !== '' ? send({ authorization: `Bearer ${token}` }) : reply
}
