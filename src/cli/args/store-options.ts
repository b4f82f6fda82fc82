/** Builds the locksmith options that select the store, from CLI flags and environment variables. */

import { readSync } from 'node:fs'
import { type LocksmithOptions, resolveLocksmithOptions } from '../../options/locksmith.js'
import { ALL_STORES } from '../../store/all-stores.js'
import { DEFAULT_PREFIX } from '../../store/factory.js'
import { parseFileUrl } from '../../store/sqlite/url.js'
import { findUrlProvider } from '../../store/store-set.js'
import { monotonicMs } from '../../util/time/native-timers.js'
import { sleepSync } from '../output/terminal.js'
import type { ParsedArgs } from './options.js'
import { UsageError } from './usage.js'

const DEFAULT_URL = 'redis://127.0.0.1:6379'
const DEFAULT_VALUES: Readonly<Record<string, string>> = { prefix: DEFAULT_PREFIX, table: 'halocksmith' }
const NEWLINE = 10
const MAX_LINE_BYTES = 4_096
const READ_TIMEOUT_MS = 10_000

/** @throws UsageError if an option is invalid. The message names the flag or variable that supplied it. */
export function getStoreOptions(parsed: ParsedArgs): LocksmithOptions {
  const options = readOptions(parsed)
  try {
    resolveLocksmithOptions(ALL_STORES, options)
    return options
  } catch (error) {
    const { option = '', message } = error as { option?: string; message: string }
    const name = getOptionSource(option, parsed)
    if (name === undefined) throw error
    throw new UsageError(name + message.slice(option.length))
  }
}

/**
 * Returns a message for each variable, such as `HALOCKSMITH_PREFIX`, whose value would select other locks as a flag. Reading such a
 * variable would move the locks of every script that already has it in its environment. Cron mails each message, so there is none for a
 * variable that does not apply to the selected store.
 */
export function describeIgnoredVariables({ values }: ParsedArgs, { url, nodes, sentinels }: LocksmithOptions): string[] {
  const hasAddress = (url ?? nodes ?? sentinels) !== undefined
  const hasTable = findUrlProvider(ALL_STORES, url)?.tableOption !== undefined
  const applicableFlags = ['prefix', ...(hasTable ? ['table'] : []), ...(hasAddress ? [] : ['nodes', 'sentinels'])]

  return applicableFlags.flatMap((flag) => {
    const variable = `HALOCKSMITH_${flag.toUpperCase()}`
    const value = process.env[variable]
    if (!value || value === DEFAULT_VALUES[flag] || values[flag] !== undefined) return []
    return [`${variable} is ignored, so this command may use other locks than your application. To use its value, pass --${flag}`]
  })
}

/**
 * The inverse of {@link getStoreOptions}. The flags select the same store without our variables, and in any working directory: advice is
 * often read in cron's mail or in a log, and followed in another shell.
 */
export function toStoreFlags(options: LocksmithOptions): ParsedArgs['values'] {
  const { nodes, sentinels, sentinelName, prefix } = options
  const url = (nodes ?? sentinels) ? undefined : String(options.url ?? DEFAULT_URL)
  const { name, tableOption: path } = findUrlProvider(ALL_STORES, url) ?? {}
  return {
    url: name === 'SQLite' ? `file:${parseFileUrl(url, true)}` : url,
    nodes: nodes?.join(),
    sentinels: sentinels?.join(),
    'sentinel-name': sentinelName,
    prefix,
    table: path && (options as Record<string, Record<string, string> | undefined>)[path[0]]?.[path[1]],
  }
}

/** Returns the flag or environment variable that supplied a library option, or undefined if it is not known here. */
function getOptionSource(option: string, { values }: ParsedArgs): string | undefined {
  if (option === 'node') return values.nodes === undefined ? '--sentinels' : '--nodes'
  if (option === 'prefix') return '--prefix'
  if (option !== 'url') return undefined
  if (values.url !== undefined) return '--url'

  const usesRedisUrl = !process.env.HALOCKSMITH_URL && Boolean(process.env.REDIS_URL)
  return usesRedisUrl ? 'REDIS_URL' : 'HALOCKSMITH_URL'
}

function readOptions({ values }: ParsedArgs): LocksmithOptions {
  const { url, nodes, sentinels, prefix, table } = values as Record<string, string | undefined>
  const sentinelName = values['sentinel-name'] as string | undefined
  const selectors = Object.entries({ url, nodes, sentinels }).filter(([, value]) => value !== undefined)
  if (selectors.length > 1) throw new UsageError(`${selectors.map(([name]) => `--${name}`).join(' and ')} cannot be used together`)
  const shared = { ...(prefix !== undefined && { prefix }), ...(sentinelName !== undefined && { sentinelName }) }
  if (nodes !== undefined) return { ...shared, ...getTableOption(table), nodes: parseServerList('nodes', nodes) }
  const { HALOCKSMITH_URL: halocksmithUrl, REDIS_URL: redisUrl } = process.env
  // An empty variable is a mistake. Unless there is another URL, pass it on so that validation rejects it.
  const envUrl = halocksmithUrl || (redisUrl ?? halocksmithUrl)
  if (sentinels !== undefined) {
    // Sentinels provide the primary's address, but not its credentials.
    const credentialsUrl = [halocksmithUrl, redisUrl].find((candidate) => candidate && findUrlProvider(ALL_STORES, candidate) === undefined)
    const credentials = credentialsUrl && { redis: { url: credentialsUrl } }
    return { ...shared, ...getTableOption(table), sentinels: parseServerList('sentinels', sentinels), ...credentials }
  }
  const storeUrl = url === '-' ? readStdinLine() : (url ?? envUrl)
  return { ...shared, ...getTableOption(table, storeUrl), ...(storeUrl !== undefined && { url: storeUrl }) }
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
