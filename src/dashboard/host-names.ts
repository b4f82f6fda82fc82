/**
 * Checks by which name the browser reached this server. Another site can let its own name lead here (DNS rebinding), and would then be the
 * same site for the browser. That is not possible with an IP address.
 */

import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import { isIP, isIPv6 } from 'node:net'
import { URL } from 'node:url'

const LOOPBACK = /^(localhost|127\.[\d.]+|::1|::ffff:127\.[\d.]+|::ffff:7f[\da-f]{2}:[\da-f]{1,4})$/
/** Headers in which proxies pass on the name that the browser asked for, because they may send another one as `Host`. */
const OF_PROXIES = ['x-forwarded-host', 'x-original-host'] as const
/** Other headers that only proxies send. */
const SIGNS_OF_PROXIES = ['forwarded', 'via', 'x-forwarded-for', 'x-forwarded-proto', 'x-forwarded-port', 'x-forwarded-server', 'x-real-ip']

/** Why a request must not be answered: it came by a name that is not in `hosts`. Undefined: it may be answered. */
export function getHostRejection(request: IncomingMessage, hosts: readonly string[] | undefined): string | undefined {
  if (hosts === undefined) return undefined
  const asked = getRequestHosts(request).map(normalizeHostname)
  const forwarded = getForwardedHosts(request.headers).map(normalizeHostname)
  const names = [...asked, ...forwarded]
  // A server that listens only on this machine can't be reached by other IP addresses.
  const hasAddresses = !LOOPBACK.test(request.socket.localAddress ?? '')
  const isOurs = (name: string) => hosts.includes(name) || LOOPBACK.test(name) || (hasAddresses && isIP(name) !== 0)
  const other = names.find((name) => !isOurs(name))
  if (asked.length === 0 || other !== undefined) {
    return `This server is not known by ${other ? `the name ${other}` : 'that name'}: see the option hosts, or --allow-host of the command.`
  }
  const isNamed = names.some((name) => hosts.includes(name))
  if (isNamed || !asked.every((name) => LOOPBACK.test(name)) || !isHidden(request.headers, forwarded)) return undefined
  return 'A proxy does not pass on the name that the browser asked for, so that the option hosts has nothing to go by. In nginx, set this: proxy_set_header Host $http_host'
}

/**
 * Whether a proxy has replaced the name that the browser asked for by one of this machine. Browsers send `Sec-Fetch-Mode` to this machine
 * and over TLS, but not to other names over plain HTTP.
 */
function isHidden(headers: IncomingHttpHeaders, forwarded: readonly string[]): boolean {
  // Browsers always send the first header, and programs hardly ever do. A script in a page can't set or remove the second.
  if (headers['accept-language'] !== undefined && headers['sec-fetch-mode'] === undefined) return true
  return forwarded.length === 0 && SIGNS_OF_PROXIES.some((name) => headers[name] !== undefined)
}

/** The hosts, with ports, that the request names, in all places where HTTP allows one. */
export function getRequestHosts({ headers, rawHeaders = [], url = '' }: IncomingMessage): string[] {
  const hosts = rawHeaders.filter((_, i) => i % 2 === 1 && rawHeaders[i - 1]?.toLowerCase() === 'host')
  // If there are several, Node keeps the first, but a proxy may have used another.
  const all = hosts.length > 1 ? hosts : [headers.host]
  const target = /^https?:\/\/([^/?#]*)/i.exec(url)?.[1]
  return [...all, headers[':authority'], target].filter((host) => host !== undefined).map(String)
}

/** The hosts that proxies say the browser asked for. Anybody can send these headers. */
export function getForwardedHosts(headers: IncomingHttpHeaders): string[] {
  const lists = OF_PROXIES.flatMap((name) => String(headers[name] ?? '').split(','))
  const pairs = String(headers.forwarded ?? '').matchAll(/(?:^|[;,])\s*host\s*=\s*("[^"]*"|[^;,]*)/gi)
  const hosts = [...lists, ...Array.from(pairs, ([, host = '']) => host.replaceAll('"', ''))].map((host) => host.trim())
  return hosts.filter((host) => host !== '')
}

/** The name of a host in the form that browsers use, without port, brackets and final dot. Empty: it is no valid host. */
export function normalizeHostname(host: string): string {
  const [, name] = /^(\[[\da-f:.]+\]|[^\s:/?#@\\[\]]+)(?::\d*)?$/i.exec(isIPv6(host) ? `[${host}]` : host) ?? []
  if (name === undefined) return ''
  const url = `http://${name}`
  // Some machines are named by a number, which is no valid address.
  const written = URL.canParse(url) ? new URL(url).hostname : name.toLowerCase()
  return written.replace(/^\[(.*)\]$/, '$1').replace(/\.$/, '')
}
