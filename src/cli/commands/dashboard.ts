/** `halocksmith dashboard`: a page that shows who holds and who waits. */

import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { type AddressInfo, isIPv6 } from 'node:net'
import { hostname } from 'node:os'
import type { Locksmith } from '../../locksmith/locksmith.js'
import type { ParsedArgs } from '../args/options.js'
import { UsageError } from '../args/usage.js'
import type { CliResult } from '../output/cli-result.js'
import { EXIT } from '../output/exit-codes.js'

const DEFAULT_PORT = 7420
/** The token comes from this variable, because other users can read arguments. */
const TOKEN = 'HALOCKSMITH_DASHBOARD_TOKEN'
/** Addresses that only this machine can reach. */
const LOOPBACK = /^(localhost|127(\.\d+){3}|::1)$/

/** Returns the port. @throws UsageError */
export function validateDashboardArgs({ values, positionals }: ParsedArgs): number {
  if (positionals.length > 0) throw new UsageError('dashboard takes no name: its page has a search')
  return portOf(values.port as string | undefined)
}

export async function dashboardCommand(locksmith: Locksmith, parsed: ParsedArgs): Promise<CliResult> {
  const { values } = parsed
  const host = (values.host as string | undefined) ?? '127.0.0.1'
  const port = validateDashboardArgs(parsed)
  const token = tokenFor(host)
  const { createDashboard } = await import('../../dashboard/index.js')
  const hosts = [...(LOOPBACK.test(host) ? [] : [host, hostname()]), ...namesOf(values['allow-host'] as string | undefined)]
  const server = createServer(named(() => createDashboard(locksmith, { allowRelease: values['allow-release'] === true, token, hosts })))
  server.listen(port, host)
  await once(server, 'listening')
  process.stdout.write(`${addressOf(host, (server.address() as AddressInfo).port, token)}\n`)
  // This lasts until a signal ends the process.
  await once(server, 'close')
  return { code: EXIT.success }
}

/**
 * Calls the options in errors of the dashboard by the names under which the user gave them. An error about the token ends with its type,
 * which says nothing here.
 */
function named<T>(make: () => T): T {
  try {
    return make()
  } catch (error) {
    const { option, message } = error as { option?: string; message: string }
    if (option === 'token') throw new UsageError(message.replace('token', TOKEN).replace(/; got .*/, ''))
    if (option === 'hosts') throw new UsageError(message.replace('hosts', '--allow-host'))
    throw error
  }
}

function portOf(text = String(DEFAULT_PORT)): number {
  if (/^\d{1,5}$/.test(text) && Number(text) <= 65_535) return Number(text)
  throw new UsageError(`--port must be a number from 0 to 65535, and not ${JSON.stringify(text)}`)
}

const namesOf = (list = ''): string[] =>
  list
    .split(',')
    .map((name) => name.trim())
    .filter((name) => name !== '')

/** The token for the page. There always is one if other machines can reach the page. */
function tokenFor(host: string): string | undefined {
  const chosen = process.env[TOKEN] || undefined
  return chosen ?? (LOOPBACK.test(host) ? undefined : randomBytes(24).toString('base64url'))
}

/** The address, for people to click. Browsers send nobody what stands behind `#`, and the page reads the token there. */
function addressOf(host: string, port: number, token: string | undefined): string {
  const name = host === '0.0.0.0' || host === '::' ? hostname() : isIPv6(host) ? `[${host}]` : host
  return `http://${name}:${port}/${token === undefined ? '' : `#${new URLSearchParams({ token })}`}`
}
