/** Access control for the dashboard: token authentication, and CSRF protection for force releases. */

import { createHash, timingSafeEqual } from 'node:crypto'
import type { IncomingMessage } from 'node:http'
import { URL } from 'node:url'
import { getForwardedHosts, getRequestHosts } from './host-names.js'
import type { DashboardSettings } from './options.js'

/** The page sends the token in this header, because browsers use `Authorization` for a reverse proxy's basic authentication. */
export const TOKEN_HEADER = 'x-halocksmith-token'

/** Checks for the token in {@link TOKEN_HEADER}, or as a bearer token, which non-browser clients and some proxies send. */
export function hasToken({ headers }: IncomingMessage, token: string | undefined): boolean {
  if (token === undefined) return true
  const bearer = /^Bearer (.+)$/i.exec(headers.authorization ?? '')?.[1]
  return [headers[TOKEN_HEADER], bearer].some((candidate) => matchesToken(candidate, token))
}

/** Compares in constant time, so that timing does not reveal the token. */
const matchesToken = (candidate: string | string[] | undefined, token: string): boolean =>
  timingSafeEqual(digest(String(candidate ?? '')), digest(token))

const digest = (text: string): Buffer => createHash('sha256').update(text).digest()

/**
 * Accepts requests from the dashboard's own page and from non-browser clients. A cross-site form cannot set the `x-halocksmith` header.
 * A cross-site script can if the application's CORS policy allows it, so the origin that the browser reports is checked too.
 */
export function passesCsrfCheck(request: IncomingMessage, { token, hosts }: Pick<DashboardSettings, 'token' | 'hosts'>): boolean {
  const { headers } = request
  if (headers['x-halocksmith'] !== 'release') return false
  const site = headers['sec-fetch-site']
  if (site !== undefined) return site === 'same-origin'
  // Over plain HTTP, browsers send Origin but not Sec-Fetch-Site.
  if (headers.origin === undefined) return true
  // Another site cannot know the token.
  if (token !== undefined && matchesToken(headers[TOKEN_HEADER], token)) return true
  // Forwarded hosts are trusted only if they have been validated against `hosts`.
  const trustedHosts = [...getRequestHosts(request), ...(hosts === undefined ? [] : getForwardedHosts(headers))]
  return trustedHosts.some((host) => matchesOrigin(host, headers.origin as string))
}

/** Compares as URLs, because some proxies add the default port. */
function matchesOrigin(host: string, origin: string): boolean {
  const [scheme] = /^https?:\/\//.exec(origin) ?? []
  const url = `${scheme}${host}`
  return scheme !== undefined && URL.canParse(url) && new URL(url).origin === origin
}
