/** Decides who may see the locks, and who may release one. */

import { createHash, timingSafeEqual } from 'node:crypto'
import type { IncomingMessage } from 'node:http'
import { URL } from 'node:url'
import { getForwardedHosts, getRequestHosts } from './host-names.js'
import type { DashboardSettings } from './options.js'

/** The page sends its token in this header, because browsers put the password for a proxy into `Authorization`. */
export const TOKEN_HEADER = 'x-halocksmith-token'

/** Whether a request has the token, in the header above or in `Authorization`, as programs and some proxies send it. */
export function hasToken({ headers }: IncomingMessage, token: string | undefined): boolean {
  if (token === undefined) return true
  const bearer = /^Bearer (.+)$/i.exec(headers.authorization ?? '')?.[1]
  return [headers[TOKEN_HEADER], bearer].some((given) => isSame(given, token))
}

/** Takes the same time for every token, so that its duration tells nothing. */
const isSame = (given: string | string[] | undefined, token: string): boolean => timingSafeEqual(digest(String(given ?? '')), digest(token))

const digest = (text: string): Buffer => createHash('sha256').update(text).digest()

/**
 * Whether a request is from our own page, or from a program that is no browser. Forms of other sites can't send the header `x-halocksmith`.
 * Their scripts can if the application allows it by CORS, so we also check from which site the browser says the request comes.
 */
export function passesCsrfCheck(request: IncomingMessage, { token, hosts }: Pick<DashboardSettings, 'token' | 'hosts'>): boolean {
  const { headers } = request
  if (headers['x-halocksmith'] !== 'release') return false
  const site = headers['sec-fetch-site']
  if (site !== undefined) return site === 'same-origin'
  // Over plain HTTP browsers do not send that header, but Origin.
  if (headers.origin === undefined) return true
  // Another site does not know the token.
  if (token !== undefined && isSame(headers[TOKEN_HEADER], token)) return true
  // The names that a proxy forwards can be trusted if `hosts` was checked before.
  const ours = [...getRequestHosts(request), ...(hosts === undefined ? [] : getForwardedHosts(headers))]
  return ours.some((host) => isAt(host, headers.origin as string))
}

/** Compares as URLs, because some proxies add the default port. */
function isAt(host: string, origin: string): boolean {
  const [scheme] = /^https?:\/\//.exec(origin) ?? []
  const url = `${scheme}${host}`
  return scheme !== undefined && URL.canParse(url) && new URL(url).origin === origin
}
