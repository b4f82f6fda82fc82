/** Completes the names of locks and rate limiters by querying the store. The shell completion scripts call this as `halocksmith __names`. */

import { readFileSync } from 'node:fs'
import { getTurn, TURN_PREFIX } from '../../labels.js'
import type { LockInfo } from '../../locks/lock-info.js'
import { createLocksmith } from '../../locksmith/locksmith.js'
import { ALL_STORES } from '../../store/all-stores.js'
import { setTimeout } from '../../util/time/native-timers.js'
import { parseCommandLine } from '../args/options.js'
import { getStoreOptions } from '../args/store-options.js'
import { describeMissingStore } from '../commands/missing-store.js'
import { COMMANDS, getCommandOptions } from '../commands.js'
import { type CliResult, EXIT } from '../output/cli-result.js'
import { print } from '../output/terminal.js'
import { parseBashLine, toBashCompletion } from './shell-words.js'

/** Short, because the user is waiting at the prompt. */
const QUERY_TIMEOUT_MS = 1_000
/** Longer lists of completions are of no use to a user. */
const MAX_COMPLETIONS = 1_000
const COMMANDS_WITHOUT_NAME = ['dashboard', 'doctor']
const COMMANDS_WITH_LIMITER_NAME = ['ls', 'show', 'top', 'reset']

/**
 * Prints the lock names that match the command line being typed. The line is read from stdin as NUL-terminated strings, because it may
 * contain a password and other users can read arguments.
 *
 * - fish and zsh send the words up to the cursor, and receive NUL-terminated names.
 * - bash sends `COMP_WORDBREAKS` and the line up to the cursor, and receives one quoted completion per line.
 */
export async function completeNames(shell: string | undefined): Promise<CliResult> {
  // A warning would appear in the line that the user is typing.
  process.removeAllListeners('warning')
  try {
    const fields = readFileSync(0, 'utf8').split('\0').slice(0, -1)
    const [breaks = '', text = ''] = fields
    const line = shell === 'bash' ? parseBashLine(text, breaks) : { words: fields }
    const names = line === undefined ? [] : await findNames(line.words)
    const isBashLine = line !== undefined && 'quote' in line
    if (isBashLine) {
      for (const name of names) print(toBashCompletion(name, line))
    } else {
      print(names.map((name) => `${name}\0`).join(''), '')
    }
  } catch {
    // An incomplete command line can be invalid in any way. Offer no completions, and print no error.
  }
  return { code: EXIT.success }
}

/** @param words the words from the program name to the word being typed */
async function findNames([, command = '', ...words]: readonly string[]): Promise<string[]> {
  const prefix = words.pop() ?? ''
  if (!Object.hasOwn(COMMANDS, command) || COMMANDS_WITHOUT_NAME.includes(command)) return []

  const parsed = parseCommandLine(words, getCommandOptions(command))
  const isNameTyped = parsed.positionals.length + (parsed.rest ?? []).length > 0
  // With `--url -`, the command will read the URL from stdin, so the store is not known yet.
  if (isNameTyped || parsed.values.url === '-') return []

  const options = getStoreOptions(parsed)
  // If the store does not exist yet, a query would create it, which pressing Tab must not do.
  if (describeMissingStore(options) !== undefined) return []

  const locksmith = createLocksmith(ALL_STORES, options)
  try {
    const timeout = new Promise<undefined>((resolve) => void setTimeout(() => resolve(undefined), QUERY_TIMEOUT_MS).unref())
    const snapshot = await Promise.race([locksmith.query(prefix === '' ? {} : { prefix }), timeout])
    const names = collectNames([...(snapshot?.held ?? []), ...(snapshot?.pending ?? [])], command, prefix)
    // A name that looks like an option is valid only after `--`.
    return [...names]
      .filter((name) => parsed.rest !== undefined || !name.startsWith('-'))
      .sort()
      .slice(0, MAX_COMPLETIONS)
  } finally {
    await locksmith.close()
  }
}

/** Returns the names of the locks and rate limiters that `command` accepts. */
function collectNames(entries: readonly LockInfo[], command: string, prefix: string): Set<string> {
  const acceptsLock = command !== 'reset'
  const acceptsLimiter = COMMANDS_WITH_LIMITER_NAME.includes(command)

  const names = new Set<string>()
  for (const info of entries) {
    // Idempotent turns are internal, so they are offered only once the user has typed their prefix.
    if (getTurn(info) !== undefined && !prefix.startsWith(TURN_PREFIX)) continue

    const { name, rateLimiter } = info
    if (acceptsLock) names.add(name)
    if (acceptsLimiter && rateLimiter?.startsWith(prefix)) names.add(rateLimiter)
  }
  return names
}
