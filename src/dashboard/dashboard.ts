/** The dashboard's HTTP handler. Serves the static page, `locks.json` (the data that the page polls) and `release.json` (force release, reset). */

import { EventEmitter } from 'node:events'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { isLockError, type Locksmith } from '../api.js'
import { getStoreLabel, supportsGuard } from '../labels.js'
import { queryLimiter, resetLimiter } from '../locks/limiter-summary.js'
import { releaseShown } from '../locks/release-shown.js'
import { setImmediate } from '../util/time/native-timers.js'
import { hasToken, passesCsrfCheck, TOKEN_HEADER } from './auth.js'
import { getHostRejection } from './host-names.js'
import { checkLocksmith, type DashboardOptions, type DashboardSettings, resolveDashboardOptions } from './options.js'
import { PAGE } from './page.generated.js'
import { QueryCache } from './query-cache.js'
import type { ListReply, NameReply } from './reply.js'
import { getHoldersTag, getLockDetails, searchLocks } from './summaries.js'

/** An HTTP request listener that serves the dashboard. It does not read request bodies, so it works behind any body parser. */
export type DashboardHandler = (request: IncomingMessage, response: ServerResponse) => void

interface HttpReply {
  readonly status: number
  readonly headers?: Readonly<Record<string, string>>
  readonly type?: string
  readonly body?: string
}

/** Has no command to copy: a correct one names the store and the holder, and this reply precedes the check of the token. */
const CSRF_MESSAGE =
  'Cross-origin release requests are not allowed. If this request came from the dashboard, a proxy is rewriting the Host header. Set "proxy_set_header Host $http_host" in nginx or "ProxyPreserveHost On" in Apache, or use the command line'

/** Security headers. They forbid external resources, inline scripts and framing (clickjacking). */
const SECURITY_HEADERS = {
  'content-security-policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
  'cache-control': 'no-store',
  'cross-origin-resource-policy': 'same-origin',
  'referrer-policy': 'no-referrer',
  'x-content-type-options': 'nosniff',
  'x-frame-options': 'DENY',
}

/**
 * Creates a request listener, for `node:http` and frameworks built on it, that serves a live view of all locks in the store and prefix of
 * `locksmith`. It can be mounted at any path. While the dashboard is open, it queries the store about once per second.
 *
 * @throws {LockOptionError} if an option is invalid or unknown, `token` is present but undefined, or `locksmith` is not a `Locksmith`
 * @example
 * import { createServer } from 'node:http'
 * createServer(createDashboard(locksmith, { token: process.env.DASHBOARD_TOKEN })).listen(7420, '127.0.0.1')
 */
export function createDashboard(locksmith: Locksmith, options: DashboardOptions = {}): DashboardHandler {
  checkLocksmith(locksmith)
  const dashboard = new Dashboard(locksmith, resolveDashboardOptions(options))
  return function (this: unknown, request, response) {
    // A server calls its listeners as its methods. On Bun and Deno, it need not be a `net.Server`.
    const isOwnListener = this instanceof EventEmitter
    void dashboard
      .handle(request, isOwnListener)
      .catch((error: Error) => json(500, { error: error.message }))
      .then(async ({ status, headers, type = 'text/plain; charset=utf-8', body = '' }) => {
        // Hono always sends its own response to HEAD, and fails if the headers have already been sent.
        if (request.method === 'HEAD') await new Promise((resolve) => setImmediate(resolve))
        // The client may have disconnected, or a framework may have responded.
        if (response.writableEnded) return
        if (!response.headersSent) response.writeHead(status, { ...SECURITY_HEADERS, 'content-type': type, ...headers })
        response.end(body)
      })
      // An unhandled rejection would terminate the process.
      .catch(() => response.destroy())
  }
}

class Dashboard {
  private readonly cache: QueryCache

  constructor(
    private readonly locksmith: Locksmith,
    private readonly settings: DashboardSettings,
  ) {
    this.cache = new QueryCache(locksmith)
  }

  /** @param isOwnListener a server has called the dashboard directly, so no application has authenticated the request */
  async handle(request: IncomingMessage, isOwnListener: boolean): Promise<HttpReply> {
    // Express strips the mount path from `url` and keeps the full URL in `originalUrl`.
    const { originalUrl = request.url ?? '/' } = request as { originalUrl?: string }
    const [path = '', query = ''] = originalUrl.split(/\?(.*)/s)
    const segment = path.slice(path.lastIndexOf('/') + 1)
    const isOpen = isOwnListener && this.settings.token === undefined
    const defaultHosts = isOpen ? [] : undefined
    const rejection = getHostRejection(request, this.settings.hosts ?? defaultHosts)
    if (rejection !== undefined) return text(421, rejection)
    if (segment === 'release.json') return this.handleRelease(request, new URLSearchParams(query))
    if (request.method !== 'GET' && request.method !== 'HEAD') return text(405, 'Method not allowed. Use GET', { allow: 'GET, HEAD' })
    if (segment === 'locks.json') return this.handleLocks(request, new URLSearchParams(query))
    const file = PAGE.get(segment === '' ? 'index.html' : segment)
    if (file !== undefined) return { status: 200, type: file.type, body: file.text }
    // Do not redirect file names, or segments with characters that are invalid in a header or could lead to another origin.
    if (!/^[\w%~+@-]+$/.test(segment)) return text(404, 'Not found')
    // The page's relative URLs need a trailing slash. The redirect is relative, because a proxy may rewrite the path.
    return text(302, 'Redirecting to the dashboard', { location: `./${segment}/` })
  }

  private async handleLocks(request: IncomingMessage, query: URLSearchParams): Promise<HttpReply> {
    if (!hasToken(request, this.settings.token)) return unauthorized(request)
    await this.cache.refresh()
    const { summaries, freshness, nextInMs, gracePeriod } = this.cache
    const store = getStoreLabel(this.locksmith)
    // An empty list would wrongly suggest that no locks are held.
    if (summaries === undefined) return json(503, { error: freshness.problem, store })
    const listed = summaries.rows
    const isPaused = gracePeriod !== undefined
    const common = { allowRelease: this.settings.allowRelease, store, names: listed.length, ...freshness, nextInMs, gracePeriod }
    const canGuard = supportsGuard(this.locksmith)
    const name = query.get('name')
    if (name !== null) return json(200, { ...common, ...getLockDetails(summaries, name, canGuard, isPaused) } satisfies NameReply)
    const list = await searchLocks(listed, query.get('search') ?? '', query.get('sort') ?? '', canGuard, isPaused)
    return json(200, { ...common, ...list, history: this.cache.getHistory() } satisfies ListReply)
  }

  private async handleRelease(request: IncomingMessage, query: URLSearchParams): Promise<HttpReply> {
    if (!this.settings.allowRelease)
      return json(403, { error: 'The dashboard is read-only. Set the allowRelease option, or pass --allow-release' })
    if (request.method !== 'POST') return text(405, 'Method not allowed. Use POST', { allow: 'POST' })
    if (!passesCsrfCheck(request, this.settings)) return json(403, { error: CSRF_MESSAGE })
    if (!hasToken(request, this.settings.token)) return unauthorized(request)
    const [name, limiterName] = [query.get('name'), query.get('rateLimiter')]
    if (name !== null) return this.change(() => this.releaseLock(name, query))
    if (limiterName !== null) return this.change(() => this.reset(limiterName))
    return json(400, { error: 'The "name" query parameter is required' })
  }

  /** The query names one holder by its token, or all by their tag. */
  private async releaseLock(name: string, query: URLSearchParams): Promise<HttpReply> {
    const [token, tag] = [query.get('holder'), query.get('holders')]
    const released = await releaseShown(this.locksmith, name, {
      select: (held) => (getHoldersTag(held) === tag ? held : held.filter(({ fencingToken }) => String(fencingToken) === token)),
    })
    return released === undefined ? json(409, { error: 'The holder has changed since the lock was displayed' }) : json(200, { released })
  }

  /** Needs no token of the displayed state: the holders of a quota change with every call, and protect no work. */
  private async reset(name: string): Promise<HttpReply> {
    const limiter = await queryLimiter(this.locksmith, name)
    return json(200, { released: limiter === undefined ? 0 : await resetLimiter(this.locksmith, limiter) })
  }

  /** Runs a change of the store, after which the cache is out of date. With status 503, it is unknown whether it was made. */
  private async change(run: () => Promise<HttpReply>): Promise<HttpReply> {
    try {
      return await run()
    } catch (error) {
      return json(isLockError(error, 'LOCK_OPTION') ? 400 : 503, { error: (error as Error).message })
    } finally {
      this.cache.invalidate()
    }
  }
}

const text = (status: number, body: string, headers?: Readonly<Record<string, string>>): HttpReply => {
  return { status, body, ...(headers !== undefined && { headers }) }
}
/** JSON cannot represent Infinity, so the expiry of an unlimited lease is omitted. */
const omitInfinity = (_: string, value: unknown): unknown => (value === Number.POSITIVE_INFINITY ? undefined : value)
const json = (status: number, body: object): HttpReply => ({ status, type: 'application/json', body: JSON.stringify(body, omitInfinity) })
/** Responds 403 to the page, because a 401 makes browsers discard their basic authentication credentials. Other clients get 401. */
function unauthorized({ headers }: IncomingMessage): HttpReply {
  const error = 'A valid access token is required'
  if (headers[TOKEN_HEADER] !== undefined) return json(403, { error, needsToken: true })
  return { ...json(401, { error }), headers: { 'www-authenticate': 'Bearer' } }
}
