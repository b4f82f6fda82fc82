/** `halocksmith dashboard`: serves the web dashboard from a standalone HTTP server. */

import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { type AddressInfo, isIPv6 } from 'node:net'
import { hostname } from 'node:os'
import type { Locksmith } from '../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../options/locksmith.js'
import type { ParsedArgs } from '../args/options.js'
import { UsageError } from '../args/usage.js'
import { type CliResult, EXIT } from '../output/cli-result.js'
import { hasPassword } from '../output/passwords.js'
import { queryExisting, reportMissingStore } from './missing-store.js'

const DEFAULT_PORT = 7420
/** The access token comes from the environment, because other users can read arguments. */
const TOKEN_ENV_VAR = 'HALOCKSMITH_DASHBOARD_TOKEN'
const LOOPBACK = /^(localhost|127(\.\d+){3}|::1)$/

/** Returns the port. @throws UsageError */
export function validateDashboardArgs({ values, positionals }: ParsedArgs): number {
  if (positionals.length > 0) throw new UsageError('dashboard does not take a lock name. Use the search box in the dashboard')
  return parsePort(values.port as string | undefined)
}

export async function dashboardCommand(locksmith: Locksmith, parsed: ParsedArgs, options: LocksmithOptions): Promise<CliResult> {
  const { values } = parsed
  const host = (values.host as string | undefined) ?? '127.0.0.1'
  const port = validateDashboardArgs(parsed)
  const token = getAccessToken(host)
  const { createDashboard } = await import('../../dashboard/index.js')
  const hosts = [...(LOOPBACK.test(host) ? [] : [host, hostname()]), ...parseHostList(values['allow-host'] as string | undefined)]
  const allowRelease = values['allow-release'] === true
  // The dashboard uses only these methods, and queries a lock before it releases it.
  const source: Pick<Locksmith, 'query' | 'forceRelease'> & { toJSON(): unknown } = {
    query: (filter) => queryExisting(locksmith, options, filter),
    forceRelease: (name, holder) => locksmith.forceRelease(name, holder),
    toJSON: () => JSON.parse(JSON.stringify(locksmith)),
  }
  const dashboardOptions = { allowRelease, hosts, ...(token !== undefined && { token }) }
  const server = createServer(withFlagNames(() => createDashboard(source as unknown as Locksmith, dashboardOptions)))
  reportMissingStore(options)
  server.listen(port, host)
  await once(server, 'listening')
  process.stdout.write(`${formatUrl(host, (server.address() as AddressInfo).port, token)}\n`)
  // The server runs until a signal terminates the process.
  await once(server, 'close')
  return { code: EXIT.success }
}

/** Rewrites the dashboard's option errors to name the flag or variable. Omits the type of an invalid token, which is always a string. */
function withFlagNames<T>(create: () => T): T {
  try {
    return create()
  } catch (error) {
    const { option, message } = error as { option?: string; message: string }
    if (option === 'token') throw new UsageError(message.replace('token', TOKEN_ENV_VAR).replace(/; got .*/, ''))
    if (option === 'hosts') throw new UsageError(message.replace('hosts', '--allow-host'))
    throw error
  }
}

function parsePort(text = String(DEFAULT_PORT)): number {
  if (/^\d{1,5}$/.test(text) && Number(text) <= 65_535) return Number(text)
  throw new UsageError(`--port must be an integer from 0 to 65535. Received ${JSON.stringify(text)}`)
}

function parseHostList(list = ''): string[] {
  // The dashboard rejects a URL. If it were split at a comma in its password, the error could no longer hide that password.
  if (hasPassword(list)) return [list]
  return list
    .split(',')
    .map((name) => name.trim())
    .filter((name) => name !== '')
}

/** Returns the access token. One is generated if none is set and other hosts can reach the dashboard. */
function getAccessToken(host: string): string | undefined {
  const configured = process.env[TOKEN_ENV_VAR]
  // An empty value usually comes from another variable that is unset, and must not open the dashboard.
  if (configured === '') throw new UsageError(`${TOKEN_ENV_VAR} is empty. Set it to a token, or remove it: unset ${TOKEN_ENV_VAR}`)
  return configured ?? (LOOPBACK.test(host) ? undefined : randomBytes(24).toString('base64url'))
}

/** Returns the URL to open. The token is in the fragment, which the page can read but browsers never send. */
function formatUrl(host: string, port: number, token: string | undefined): string {
  const name = toUrlHost(host)
  return `http://${name}:${port}/${token === undefined ? '' : `#${new URLSearchParams({ token })}`}`
}

function toUrlHost(host: string): string {
  const listensOnAllInterfaces = host === '0.0.0.0' || host === '::'
  if (listensOnAllInterfaces) return hostname()
  return isIPv6(host) ? `[${host}]` : host
}
