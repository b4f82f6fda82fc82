/** Completes names of locks. The scripts of `halocksmith completion` call this while somebody is typing. */

import { existsSync, readFileSync } from 'node:fs'
import { createLocksmith } from '../locksmith/locksmith.js'
import { folderOf } from '../store/file/address.js'
import { setTimeout } from '../util/node.js'
import { EXIT } from './exit-codes.js'
import { type Parsed, parse, type Specs } from './options.js'
import type { Outcome } from './outcome.js'
import { serverOptions } from './server.js'
import { readBashLine, wordInBash } from './shell-words.js'
import { print } from './terminal.js'

/** How long somebody who is typing may have to wait. */
const PATIENCE_MS = 1_000
/** How many names are offered at most. Nobody reads more. */
const MOST = 1_000
/** Commands that take no name. */
const NAMELESS = ['dashboard', 'doctor']

/** The options of a command; undefined: there is no such command. */
type SpecsOf = (command: string) => Specs | undefined

/**
 * Prints the names that fit what was typed. That is read from the input, because it may have a password, and other users can see arguments.
 * Each text in it ends with a zero byte:
 *
 * - `fish` and `zsh` send the words up to the cursor, and get names in the same form.
 * - `bash` sends the characters that end a word, and the line up to the cursor. It gets lines that it can insert as they are.
 */
export async function names({ positionals: [shell] }: Parsed, specsOf: SpecsOf): Promise<Outcome> {
  try {
    const given = readFileSync(0, 'utf8').split('\0').slice(0, -1)
    const [breaks = '', text = ''] = given
    const line = shell === 'bash' ? readBashLine(text, breaks) : { words: given }
    const found = line === undefined ? [] : await namesFor(line.words, specsOf)
    if (line !== undefined && 'quote' in line) for (const name of found) print(wordInBash(name, line))
    else print(found.map((name) => `${name}\0`).join(''), '')
  } catch {
    // A line that is still being typed may be wrong in any way. So offer nothing, and say nothing.
  }
  return { code: EXIT.done }
}

/** @param words from the program's name to the word that is being typed */
async function namesFor([, command = '', ...words]: readonly string[], specsOf: SpecsOf): Promise<string[]> {
  const prefix = words.pop() ?? ''
  const specs = specsOf(command)
  if (specs === undefined || NAMELESS.includes(command)) return []
  const parsed = parse(words, specs)
  // There is a name already. Or the address is `-`: then it is not known before the command runs.
  if (parsed.positionals.length + (parsed.rest ?? []).length > 0 || parsed.values.url === '-') return []
  const options = serverOptions(parsed)
  const folder = folderOf(options.url)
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
