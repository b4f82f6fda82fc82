/** Parses command-line options from declarative specs. Help and shell completions are generated from the same specs. */

import { parseArgs } from 'node:util'
import { findClosestMatch, formatUnknownWord, UsageError } from './usage.js'

export interface OptionSpec {
  readonly type: 'boolean' | 'string'
  /** The placeholder for the value in the help. */
  readonly valueName?: string
  /** Options without help text are omitted from the help and from completions. */
  readonly help?: string
  /** Alternative names. Single-letter aliases take a single dash. */
  readonly aliases?: readonly string[]
  /** Names that users may guess. They are rejected, with a suggestion of this option. */
  readonly suggestedFor?: readonly string[]
}
export type OptionSpecs = Readonly<Record<string, OptionSpec>>

/** Options that select the store. Every subcommand accepts them. */
export const STORE_OPTIONS: OptionSpecs = {
  url: { type: 'string', valueName: 'URL', help: 'file:DIR or the URL of a server; - reads stdin' },
  nodes: { type: 'string', valueName: 'A,B,…', help: 'Redis nodes: replicas, Sentinels, Cluster or quorum' },
  sentinels: { type: 'string', valueName: 'A,B,…', help: 'Redis Sentinel addresses' },
  'sentinel-name': { type: 'string', valueName: 'NAME', help: 'name of the primary that the Sentinels monitor' },
  prefix: { type: 'string', valueName: 'STRING', help: 'namespace for lock names (default: __halocksmith:)' },
  table: { type: 'string', valueName: 'NAME', help: 'SQL table (table or schema.table), or collection' },
  'allow-unusual-names': { type: 'boolean', help: 'accept a prefix, table or path that looks damaged' },
}

export interface ParsedArgs {
  readonly values: Readonly<Record<string, string | boolean | undefined>>
  readonly positionals: readonly string[]
  /** The arguments after `--`, or undefined if there is no `--`. */
  readonly rest: readonly string[] | undefined
}

export function parseCommandLine(args: readonly string[], specs: OptionSpecs): ParsedArgs {
  const separatorIndex = args.indexOf('--')
  const ownArgs = separatorIndex === -1 ? args : args.slice(0, separatorIndex)
  const names = new Map(Object.entries(specs).flatMap(([name, { aliases = [] }]) => [name, ...aliases].map((alias) => [alias, name])))
  const options = Object.fromEntries(
    [...names].map(([alias, name]) => [alias, { type: (specs[name] as OptionSpec).type, ...(alias.length === 1 && { short: alias }) }]),
  )
  // Not strict, because the errors below are more helpful than those of `parseArgs`.
  const { tokens } = parseArgs({ args: [...ownArgs], options, strict: false, tokens: true })

  const values: Record<string, string | boolean | undefined> = {}
  const positionals: string[] = []
  for (const token of tokens) {
    if (token.kind === 'positional') {
      // No subcommand takes two positionals, so this is probably the start of the user's command, with `--` missing. Return the remaining
      // arguments unparsed, so that the error message can show the corrected command line. A later `--` belongs to that command.
      if (positionals.length > 0) return { values, positionals: [...positionals, ...args.slice(token.index)], rest: undefined }
      positionals.push(token.value)
    }
    if (token.kind !== 'option') continue

    const isLetterWithTwoDashes = /^--.$/.test(token.rawName)
    const name = isLetterWithTwoDashes ? undefined : names.get(token.name)
    if (name === undefined) throw createUnknownOptionError(token.rawName, specs)

    const { type, valueName } = specs[name] as OptionSpec
    // In `--url --yes`, `parseArgs` takes the second option for the value of the first.
    const isNextOption = !token.inlineValue && token.value?.startsWith('--')
    const isMissing = !token.value || isNextOption
    if (type === 'string' && isMissing) throw new UsageError(`${token.rawName} requires a value: ${valueName}`)
    if (type === 'boolean' && token.value !== undefined) throw new UsageError(`${token.rawName} does not take a value`)
    values[name] = token.value ?? true
  }
  return { values, positionals, rest: separatorIndex === -1 ? undefined : args.slice(separatorIndex + 1) }
}

function createUnknownOptionError(name: string, specs: OptionSpecs): UsageError {
  const [word, names] = [name.replace(/^-+/, ''), Object.keys(specs)]
  const suggestion = names.find((known) => specs[known]?.suggestedFor?.includes(word)) ?? findClosestMatch(word, names)
  return new UsageError(`unknown option ${formatUnknownWord(name)}${suggestion === undefined ? '' : `. Did you mean --${suggestion}?`}`)
}
