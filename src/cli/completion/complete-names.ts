/** Completes names of locks. The scripts of `halocksmith completion` call this while somebody is typing. */

import { existsSync, readFileSync } from 'node:fs'
import { createLocksmith } from '../../locksmith/locksmith.js'
import { parseFileUrl } from '../../store/file/url.js'
import { setTimeout } from '../../util/time/native-timers.js'
import { type OptionSpecs, type ParsedArgs, parseCommandLine } from '../args/options.js'
import { getStoreOptions } from '../args/store-options.js'
import type { CliResult } from '../output/cli-result.js'
import { EXIT } from '../output/exit-codes.js'
import { print } from '../output/terminal.js'
import { parseBashLine, toBashCompletion } from './shell-words.js'

/** How long somebody who is typing may have to wait. */
const PATIENCE_MS = 1_000
/** How many names are offered at most. Nobody reads more. */
const MOST = 1_000
/** Commands that take no name. */
const NAMELESS = ['dashboard', 'doctor']

/** The options of a command; undefined: there is no such command. */
type SpecsOf = (command: string) => OptionSpecs | undefined

/**
 * Prints the names that fit what was typed. That is read from the input, because it may have a password, and other users can see arguments.
 * Each text in it ends with a zero byte:
 *
 * - `fish` and `zsh` send the words up to the cursor, and get names in the same form.
 * - `bash` sends the characters that end a word, and the line up to the cursor. It gets lines that it can insert as they are.
 */
export async function completeNames({ positionals: [shell] }: ParsedArgs, specsOf: SpecsOf): Promise<CliResult> {
  try {
    const given = readFileSync(0, 'utf8').split('\0').slice(0, -1)
    const [breaks = '', text = ''] = given
    const line = shell === 'bash' ? parseBashLine(text, breaks) : { words: given }
    const found = line === undefined ? [] : await namesFor(line.words, specsOf)
    if (line !== undefined && 'quote' in line) for (const name of found) print(toBashCompletion(name, line))
    else print(found.map((name) => `${name}\0`).join(''), '')
  } catch {
    // A line that is still being typed may be wrong in any way. So offer nothing, and say nothing.
  }
  return { code: EXIT.success }
}

/** @param words from the program's name to the word that is being typed */
async function namesFor([, command = '', ...words]: readonly string[], specsOf: SpecsOf): Promise<string[]> {
  const prefix = words.pop() ?? ''
  const specs = specsOf(command)
  if (specs === undefined || NAMELESS.includes(command)) return []
  const parsed = parseCommandLine(words, specs)
  // There is a name already. Or the address is `-`: then it is not known before the command runs.
  if (parsed.positionals.length + (parsed.rest ?? []).length > 0 || parsed.values.url === '-') return []
  const options = getStoreOptions(parsed)
  const folder = parseFileUrl(options.url)
  // A query would create the folder.
  if (folder !== undefined && !existsSync(folder)) return []
  const locksmith = createLocksmith(options)
  try {
    const late = new Promise<undefined>((resolve) => void setTimeout(() => resolve(undefined), PATIENCE_MS).unref())
    const found = await Promise.race([locksmith.query(prefix === '' ? {} : { prefix }), late])
    const all = new Set([...(found?.held ?? []), ...(found?.pending ?? [])].map(({ name }) => name))
    // A name that looks like an option can only stand behind `--`.
    return [...all]
      .filter((name) => parsed.rest !== undefined || !name.startsWith('-'))
      .sort()
      .slice(0, MOST)
  } finally {
    await locksmith.close()
  }
}
