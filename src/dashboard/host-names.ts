/**
 * Validates the hostname of a request, to prevent DNS rebinding: a site that points its own hostname at this server would share the
 * dashboard's origin. IP addresses cannot be rebound.
 */

import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import { isIP, isIPv6 } from 'node:net'
import { URL } from 'node:url'

const LOOPBACK = /^(localhost|127\.[\d.]+|::1|::ffff:127\.[\d.]+|::ffff:7f[\da-f]{2}:[\da-f]{1,4})$/
/** Headers in which a proxy that rewrites `Host` forwards the original value. */
const FORWARDED_HOST_HEADERS = ['x-forwarded-host', 'x-original-host'] as const
/** Other headers that only proxies send. */
const PROXY_HEADERS = ['forwarded', 'via', 'x-forwarded-for', 'x-forwarded-proto', 'x-forwarded-port', 'x-forwarded-server', 'x-real-ip']

/** Returns the reason to reject a request whose hostname is not allowed, or `undefined` to accept the request. */
export function getHostRejection(request: IncomingMessage, hosts: readonly string[] | undefined): string | undefined {
  if (hosts === undefined) return undefined
  const requested = getRequestHosts(request).map(normalizeHostname)
  const forwarded = getForwardedHosts(request.headers).map(normalizeHostname)
  const names = [...requested, ...forwarded]
  // A server that listens on loopback cannot be reached at any other IP address.
  const allowsIps = !LOOPBACK.test(request.socket.localAddress ?? '')
  const isAllowed = (name: string) => hosts.includes(name) || LOOPBACK.test(name) || (allowsIps && isIP(name) !== 0)
  const disallowed = names.find((name) => !isAllowed(name))
  if (requested.length === 0 || disallowed !== undefined) {
    return disallowed
      ? `Host ${disallowed} is not allowed. Add it to the hosts option, as in hosts: [${JSON.stringify(disallowed)}], or to --allow-host`
      : 'The Host header is missing or invalid. Use a hostname from the hosts option or from --allow-host'
  }
  const isListed = names.some((name) => hosts.includes(name))
  if (isListed || !requested.every((name) => LOOPBACK.test(name)) || !isHostRewritten(request.headers, forwarded)) return undefined
  return 'Cannot check the hosts option, because a proxy does not forward the original Host header. Set "proxy_set_header Host $http_host" in nginx'
}

/**
 * Detects a proxy that replaced the original hostname with a loopback name. Browsers send `Sec-Fetch-Mode` to loopback hosts and over TLS,
 * but not to other hosts over plain HTTP.
 */
function isHostRewritten(headers: IncomingHttpHeaders, forwarded: readonly string[]): boolean {
  // Browsers always send Accept-Language, and other clients rarely do. Scripts cannot set or remove Sec-Fetch-Mode.
  if (headers['accept-language'] !== undefined && headers['sec-fetch-mode'] === undefined) return true
  return forwarded.length === 0 && PROXY_HEADERS.some((name) => headers[name] !== undefined)
}

/** Returns the request's hosts, with ports, from `Host`, `:authority` and an absolute request target. */
export function getRequestHosts({ headers, rawHeaders = [], url = '' }: IncomingMessage): string[] {
  const hosts = rawHeaders.filter((_, i) => i % 2 === 1 && rawHeaders[i - 1]?.toLowerCase() === 'host')
  // Node.js keeps the first of several Host headers, but a proxy may have routed by another.
  const hostHeaders = hosts.length > 1 ? hosts : [headers.host]
  const target = /^https?:\/\/([^/?#]*)/i.exec(url)?.[1]
  return [...hostHeaders, headers[':authority'], target].filter((host) => host !== undefined).map(String)
}

/** Returns the original hosts that proxies report. Any client can forge these headers. */
export function getForwardedHosts(headers: IncomingHttpHeaders): string[] {
  const lists = FORWARDED_HOST_HEADERS.flatMap((name) => String(headers[name] ?? '').split(','))
  const pairs = String(headers.forwarded ?? '').matchAll(/(?:^|[;,])\s*host\s*=\s*("[^"]*"|[^;,]*)/gi)
  const hosts = [...lists, ...Array.from(pairs, ([, host = '']) => host.replaceAll('"', ''))].map((host) => host.trim())
  return hosts.filter((host) => host !== '')
}

/** Returns the hostname as browsers send it, without port, brackets or trailing dot. Returns an empty string for an invalid host. */
export function normalizeHostname(host: string): string {
  const [, name] = /^(\[[\da-f:.]+\]|[^\s:/?#@\\[\]]+)(?::\d*)?$/i.exec(isIPv6(host) ? `[${host}]` : host) ?? []
  if (name === undefined) return ''
  const url = `http://${name}`
  // A numeric hostname may not parse as a URL, because it is read as an IPv4 address.
  const hostname = URL.canParse(url) ? new URL(url).hostname : name.toLowerCase()
  return hostname.replace(/^\[(.*)\]$/, '$1').replace(/\.$/, '')
}
