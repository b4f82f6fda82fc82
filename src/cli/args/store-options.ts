/** Finds out where the locks are, from options and the environment. */

import { readSync } from 'node:fs'
import { type LocksmithOptions, resolveLocksmithOptions } from '../../options/locksmith.js'
import { monotonicMs } from '../../util/time/native-timers.js'
import { sleepSync } from '../output/terminal.js'
import type { ParsedArgs } from './options.js'
import { UsageError } from './usage.js'

const NEW_LINE = 10
const LONGEST_LINE = 4_096
const PATIENCE_MS = 10_000

/** @throws UsageError an option is wrong. The message has the name under which the user gave it */
export function getStoreOptions(parsed: ParsedArgs): LocksmithOptions {
  const options = readOptions(parsed)
  try {
    resolveLocksmithOptions(options)
    return options
  } catch (error) {
    const { option = '', message } = error as { option?: string; message: string }
    const name = nameOf(option, parsed)
    if (name === undefined) throw error
    throw new UsageError(name + message.slice(option.length))
  }
}

/** What the user calls an option of the library: it may come from a variable. Undefined: no other name is known. */
function nameOf(option: string, { values }: ParsedArgs): string | undefined {
  if (option === 'node') return values.nodes === undefined ? '--sentinels' : '--nodes'
  if (option === 'prefix') return '--prefix'
  if (option !== 'url') return undefined
  return values.url === undefined ? (process.env.HALOCKSMITH_URL || !process.env.REDIS_URL ? 'HALOCKSMITH_URL' : 'REDIS_URL') : '--url'
}

function readOptions({ values }: ParsedArgs): LocksmithOptions {
  const { url, nodes, sentinels, prefix, table } = values as Record<string, string | undefined>
  const sentinelName = values['sentinel-name'] as string | undefined
  const given = Object.entries({ url, nodes, sentinels }).filter(([, value]) => value !== undefined)
  if (given.length > 1) throw new UsageError(`choose one of ${given.map(([name]) => `--${name}`).join(' and ')}`)
  const shared = {
    ...(prefix !== undefined && { prefix }),
    ...(sentinelName !== undefined && { sentinelName }),
    ...(table !== undefined && { postgres: { table } }),
  }
  if (nodes !== undefined) return { ...shared, nodes: serversOf('nodes', nodes) }
  const { HALOCKSMITH_URL: ours, REDIS_URL: common } = process.env
  // An empty variable is a mistake. If there is no other address, pass it on, so that it is refused.
  const known = ours || (common ?? ours)
  if (sentinels !== undefined) {
    // The sentinels tell where the primary is, but not how to log in.
    const login = [ours, common].find((one) => one && !isFolder(one) && !isPostgres(one))
    return { ...shared, sentinels: serversOf('sentinels', sentinels), ...(login && { redis: { url: login } }) }
  }
  const address = url === '-' ? firstLineOfInput() : (url ?? known)
  if (table !== undefined && !isPostgres(address ?? '')) throw new UsageError('--table is for locks in PostgreSQL: --url postgres://…')
  return { ...shared, ...(address !== undefined && { url: address }) }
}

const isFolder = (address: string): boolean => /^file:/i.test(address)
const isPostgres = (address: string): boolean => /^postgres(ql)?:/i.test(address)

function serversOf(option: string, text: string): string[] {
  const list = text.split(',').map((one) => one.trim())
  const folder = list.find(isFolder)
  if (folder !== undefined) throw new UsageError(`--${option} takes servers, and ${folder} is a folder: write --url ${folder}`)
  // The message leaves out the address, which may have a password.
  if (list.some(isPostgres)) throw new UsageError(`--${option} takes servers of Redis: write --url for PostgreSQL`)
  return list
}

/** Reads byte by byte, because the rest of the input is for the command. */
function firstLineOfInput(): string {
  const bytes: number[] = []
  for (let byte = readByte(); byte !== undefined && byte !== NEW_LINE && bytes.length < LONGEST_LINE; byte = readByte()) bytes.push(byte)
  const line = Buffer.from(bytes).toString().trim()
  if (line === '') throw new UsageError('--url - reads the address from the first line of the input, and that is empty')
  return line
}

/** Undefined: the input has ended. */
function readByte(): number | undefined {
  const byte = Buffer.alloc(1)
  const untilMs = monotonicMs() + PATIENCE_MS
  for (;;) {
    try {
      return readSync(0, byte) === 1 ? byte[0] : undefined
    } catch (error) {
      // Another process may have made the input non-blocking. So try again.
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN' || monotonicMs() > untilMs) throw error
      sleepSync()
    }
  }
}

/** Hides the arguments from other users if there may be a password in them. */
export function hideArguments(args: readonly string[]): void {
  if (args.some((arg) => arg.includes('@') || /password/i.test(arg))) process.title = `halocksmith ${args[0] ?? ''} …`
}
