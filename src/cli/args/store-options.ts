/** Builds the locksmith options that select the store, from CLI flags and environment variables. */

import { readSync } from 'node:fs'
import { type LocksmithOptions, resolveLocksmithOptions } from '../../options/locksmith.js'
import { ALL_STORES } from '../../store/all-stores.js'
import { parseFileUrl } from '../../store/sqlite/url.js'
import { findUrlProvider } from '../../store/store-set.js'
import { monotonicMs } from '../../util/time/native-timers.js'
import { sleepSync } from '../output/terminal.js'
import { parseDuration } from './duration.js'
import type { ParsedArgs } from './options.js'
import { getPrimaryUrlVariable, rejectUnreadVariable, requireUrlVariable } from './store-variables.js'
import { UsageError } from './usage.js'

const NEWLINE = 10
const MAX_LINE_BYTES = 4_096
const READ_TIMEOUT_MS = 10_000

/** @throws UsageError if no store is selected, or an option is invalid. The message names the flag or variable that supplied it. */
export function getStoreOptions(parsed: ParsedArgs): LocksmithOptions {
  const options = readOptions(parsed)
  const hasTable = findUrlProvider(ALL_STORES, options.url)?.tableOption !== undefined
  if (parsed.values.prefix === undefined) rejectUnreadVariable('prefix')
  if (hasTable && parsed.values.table === undefined) rejectUnreadVariable('table')

  try {
    resolveLocksmithOptions(ALL_STORES, options)
    return options
  } catch (error) {
    const { option = '', message } = error as { option?: string; message: string }
    const name = getOptionSource(option, parsed)
    if (name === undefined) throw error
    throw new UsageError(renameOption(message, option, name))
  }
}

/** Rewrites the message of a `LockOptionError`, which starts with `option`. The options that it advises become flags too. */
export function renameOption(message: string, option: string, name: string): string {
  const reason = message
    .slice(option.length)
    .replace('allowUnusualNames: true', '--allow-unusual-names')
    .replace(/\bprefix: '([\w:]+)'/g, '--prefix $1')
  return name + reason
}

/**
 * The inverse of {@link getStoreOptions}. The flags select the same store without our variables, and in any working directory: advice is
 * often read in cron's mail or in a log, and followed in another shell.
 */
export function toStoreFlags(options: LocksmithOptions): ParsedArgs['values'] {
  const { nodes, sentinels, sentinelName, prefix } = options
  const { name, tableOption: path } = findUrlProvider(ALL_STORES, options.url) ?? {}
  const absoluteUrl = name === 'SQLite' ? `file:${parseFileUrl(options.url, true)}` : undefined
  // The working directory may have an unusual name, which the user's relative URL did not contain.
  const hasUnusualPath = absoluteUrl !== undefined && isRejected(absoluteUrl)
  return {
    url: absoluteUrl ?? options.url?.toString(),
    nodes: nodes?.join(),
    sentinels: sentinels?.join(),
    'sentinel-name': sentinelName,
    prefix,
    table: path && (options as Record<string, Record<string, string> | undefined>)[path[0]]?.[path[1]],
    'allow-unusual-names': options.allowUnusualNames || hasUnusualPath,
  }
}

function isRejected(fileUrl: string): boolean {
  try {
    parseFileUrl(fileUrl)
    return false
  } catch {
    return true
  }
}

/** Returns the flag or environment variable that supplied a library option, or undefined if it is not known here. */
function getOptionSource(option: string, { values }: ParsedArgs): string | undefined {
  if (option === 'node') return values.nodes === undefined ? '--sentinels' : '--nodes'
  if (option === 'prefix') return '--prefix'
  if (option !== 'url') return undefined
  return values.url === undefined ? 'HALOCKSMITH_URL' : '--url'
}

function readOptions({ values }: ParsedArgs): LocksmithOptions {
  const { url, nodes, sentinels, prefix, table } = values as Record<string, string | undefined>
  const sentinelName = values['sentinel-name'] as string | undefined
  const selectors = Object.entries({ url, nodes, sentinels }).filter(([, value]) => value !== undefined)
  if (selectors.length > 1) throw new UsageError(`${selectors.map(([name]) => `--${name}`).join(' and ')} cannot be used together`)
  const gracePeriod = values['grace-period'] as string | undefined
  const shared = {
    ...(gracePeriod !== undefined && { graceMs: parseDuration('grace-period', gracePeriod) }),
    ...(prefix !== undefined && { prefix }),
    ...(sentinelName !== undefined && { sentinelName }),
    ...(values['allow-unusual-names'] === true && { allowUnusualNames: true }),
  }
  if (nodes !== undefined) return { ...shared, ...getTableOption(table), nodes: parseServerList('nodes', nodes) }
  if (sentinels !== undefined) {
    const servers = { ...shared, ...getTableOption(table), sentinels: parseServerList('sentinels', sentinels) }
    const primaryUrl = getPrimaryUrlVariable()
    return primaryUrl === undefined ? servers : { ...servers, redis: { url: primaryUrl } }
  }
  const storeUrl = url === '-' ? readStdinLine() : (url ?? requireUrlVariable())
  return { ...shared, ...getTableOption(table, storeUrl), url: storeUrl }
}

function getTableOption(table: string | undefined, url?: string): LocksmithOptions {
  if (table === undefined) return {}
  const path = findUrlProvider(ALL_STORES, url)?.tableOption
  if (path !== undefined) return { [path[0]]: { [path[1]]: table } }
  const stores = ALL_STORES.providers.filter(({ tableOption }) => tableOption !== undefined).map(({ name }) => name)
  throw new UsageError(`--table applies only to ${stores.join(', ')}. Select the store with --url`)
}

function parseServerList(option: string, text: string): string[] {
  const list = text.split(',').map((entry) => entry.trim())
  const provider = list.map((url) => findUrlProvider(ALL_STORES, url)).find(Boolean)
  // The message leaves out the address, which may have a password.
  if (provider !== undefined) throw new UsageError(`--${option} expects Redis servers. Use --url for ${provider.name}`)
  return list
}

/** Reads one line from stdin, byte by byte, because the remaining input belongs to the command. */
function readStdinLine(): string {
  const bytes: number[] = []
  for (let byte = readByte(); byte !== undefined && byte !== NEWLINE && bytes.length < MAX_LINE_BYTES; byte = readByte()) bytes.push(byte)
  const line = Buffer.from(bytes).toString().trim()
  if (line === '') throw new UsageError('--url - expects a URL on the first line of stdin, but the line is empty')
  return line
}

/** Returns undefined at the end of stdin. */
function readByte(): number | undefined {
  const byte = Buffer.alloc(1)
  const deadlineMs = monotonicMs() + READ_TIMEOUT_MS
  for (;;) {
    try {
      return readSync(0, byte) === 1 ? byte[0] : undefined
    } catch (error) {
      // Another process may have made stdin non-blocking, so retry on EAGAIN.
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN' || monotonicMs() > deadlineMs) throw error
      sleepSync()
    }
  }
}

/** Scripts find a process by its title, so unlike in messages, an ordinary parameter of a URL does not count. */
export const mayBeSecret = (arg: string): boolean => /@|password/i.test(arg) || SECRET_PARAMETER.test(arg)
const SECRET_PARAMETER = /[?&;,]\w*(?:passwd|passphrase|pwd|authMechanismProperties)=|[?&;]ssl=(?:\{|%7B)/i

/** Overwrites the process title if the arguments may contain a password, because other users can read them. */
export function hideArguments(args: readonly string[]): void {
  if (args.some(mayBeSecret)) process.title = `halocksmith ${args[0] ?? ''} …`
}
