/** The HTTP handler of the dashboard. */

import type { IncomingMessage, ServerResponse } from 'node:http'
import { isLockError, type Locksmith } from '../index.js'
import { setImmediate } from '../util/time/native-timers.js'
import { hasToken, passesCsrfCheck, TOKEN_HEADER } from './auth.js'
import { getHostRejection } from './host-names.js'
import { checkLocksmith, type DashboardOptions, type DashboardSettings, resolveDashboardOptions } from './options.js'
import { PAGE } from './page.generated.js'
import { QueryCache } from './query-cache.js'
import type { ListReply, NameReply } from './reply.js'
import { getLockDetails, getNewestToken, searchLocks } from './summaries.js'

/** Answers requests for the page and its data. It reads no request bodies, so it works behind any body parser. */
export type DashboardHandler = (request: IncomingMessage, response: ServerResponse) => void

interface HttpReply {
  readonly status: number
  readonly headers?: Readonly<Record<string, string>>
  readonly type?: string
  readonly body?: string
}

const NOT_OF_THE_PAGE =
  'Only the page itself may release a lock. If this is the page, a proxy changes the header Host. In nginx, set this: proxy_set_header Host $http_host; in Apache: ProxyPreserveHost On. Until then, use the command: halocksmith release NAME'

/** Allow nothing from other sites, no inline scripts, and no frame around the page, in which people could be made to click. */
const HEADERS = {
  'content-security-policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
  'cache-control': 'no-store',
  'cross-origin-resource-policy': 'same-origin',
  'referrer-policy': 'no-referrer',
  'x-content-type-options': 'nosniff',
  'x-frame-options': 'DENY',
}

/**
 * Makes a handler for `node:http`, and for frameworks based on it, that shows all locks of the locksmith's server and prefix. It works
 * under any path. While the page is open, it queries the server about once a second.
 *
 * @throws LockOptionError an option is wrong or unknown, or the first argument is no locksmith
 */
export function createDashboard(locksmith: Locksmith, options: DashboardOptions = {}): DashboardHandler {
  checkLocksmith(locksmith)
  const dashboard = new Dashboard(locksmith, resolveDashboardOptions(options))
  return (request, response) => {
    void dashboard
      .handle(request)
      .catch((error: Error) => json(500, { error: error.message }))
      .then(async ({ status, headers, type = 'text/plain; charset=utf-8', body = '' }) => {
        // Hono always answers HEAD by itself, and fails if it is not the first.
        if (request.method === 'HEAD') await new Promise((resolve) => setImmediate(resolve))
        // The browser may be gone, or a framework may have answered.
        if (response.writableEnded) return
        if (!response.headersSent) response.writeHead(status, { ...HEADERS, 'content-type': type, ...headers })
        response.end(body)
      })
      // An unhandled rejection would end the program.
      .catch(() => response.destroy())
  }
}

class Dashboard {
  private readonly watch: QueryCache

  constructor(
    private readonly locksmith: Locksmith,
    private readonly settings: DashboardSettings,
  ) {
    this.watch = new QueryCache(locksmith)
  }

  async handle(request: IncomingMessage): Promise<HttpReply> {
    // Express removes the path at which the handler is mounted from `url`, and keeps the whole in `originalUrl`.
    const { originalUrl = request.url ?? '/' } = request as { originalUrl?: string }
    const [path = '', query = ''] = originalUrl.split(/\?(.*)/s)
    const last = path.slice(path.lastIndexOf('/') + 1)
    const objection = getHostRejection(request, this.settings.hosts)
    if (objection !== undefined) return text(421, objection)
    if (last === 'release.json') return this.release(request, new URLSearchParams(query))
    if (request.method !== 'GET' && request.method !== 'HEAD') return text(405, 'Only GET.', { allow: 'GET, HEAD' })
    if (last === 'locks.json') return this.locks(request, new URLSearchParams(query))
    const file = PAGE.get(last === '' ? 'index.html' : last)
    if (file !== undefined) return { status: 200, type: file.type, body: file.text }
    // No names of files, and no characters that a header can't have or that would lead to another site.
    if (!/^[\w%~+@-]+$/.test(last)) return text(404, 'There is no such page.')
    // The page needs a slash at the end to find its files. The address is relative, because the path may be another one behind a proxy.
    return text(302, 'The page is there.', { location: `./${last}/` })
  }

  private async locks(request: IncomingMessage, query: URLSearchParams): Promise<HttpReply> {
    if (!hasToken(request, this.settings.token)) return needsToken(request)
    await this.watch.refresh()
    const { summaries: views, lastError: problem, history, nextInMs } = this.watch
    // An empty list would look as if nobody held a lock.
    if (views === undefined) return json(503, { error: problem })
    const common = { allowRelease: this.settings.allowRelease, names: views.length, problem, nextInMs }
    const name = query.get('name')
    if (name !== null) return json(200, { ...common, ...getLockDetails(views, name) } satisfies NameReply)
    const list = await searchLocks(views, query.get('search') ?? '', query.get('sort') ?? '')
    return json(200, { ...common, ...list, history } satisfies ListReply)
  }

  private async release(request: IncomingMessage, query: URLSearchParams): Promise<HttpReply> {
    if (!this.settings.allowRelease) return json(403, { error: 'This page only reads: see the option allowRelease.' })
    if (request.method !== 'POST') return text(405, 'Only POST.', { allow: 'POST' })
    if (!passesCsrfCheck(request, this.settings)) return json(403, { error: NOT_OF_THE_PAGE })
    if (!hasToken(request, this.settings.token)) return needsToken(request)
    const name = query.get('name')
    if (name === null) return json(400, { error: 'Which lock? There is no name.' })
    try {
      const { held } = await this.locksmith.query({ name })
      const one = query.get('holder')
      const holder = held.find(({ fencingToken }) => String(fencingToken) === one)
      // Meanwhile the lock may have gone to another holder, who must not lose it.
      const isOther = one === null ? String(getNewestToken(held)) !== query.get('newestToken') : holder === undefined
      if (isOther) return json(409, { error: 'Its holder has changed meanwhile.' })
      return json(200, { released: await this.locksmith.forceRelease(name, holder) })
    } catch (error) {
      return json(isLockError(error, 'LOCK_OPTION') ? 400 : 503, { error: (error as Error).message })
    } finally {
      this.watch.invalidate()
    }
  }
}

const text = (status: number, body: string, headers?: Readonly<Record<string, string>>): HttpReply => {
  return { status, body, ...(headers !== undefined && { headers }) }
}
/** JSON has no Infinity, so the end of a lease without one is left out. */
const finite = (_: string, value: unknown): unknown => (value === Number.POSITIVE_INFINITY ? undefined : value)
const json = (status: number, body: object): HttpReply => ({ status, type: 'application/json', body: JSON.stringify(body, finite) })
/** The page gets 403, because browsers forget the password for a proxy at a 401. Programs get the usual 401. */
function needsToken({ headers }: IncomingMessage): HttpReply {
  const error = 'A token is needed.'
  if (headers[TOKEN_HEADER] !== undefined) return json(403, { error, needsToken: true })
  return { ...json(401, { error }), headers: { 'www-authenticate': 'Bearer' } }
}
