/** Reads options. They are described as data, from which the help and the completions are made too. */

import { parseArgs } from 'node:util'
import { findClosestMatch, UsageError } from './usage.js'

export interface OptionSpec {
  readonly type: 'boolean' | 'string'
  /** How the help shows its value. */
  readonly valueName?: string
  /** Absent: neither help nor completions list it. */
  readonly help?: string
  /** Other names. Those of one letter follow a single dash. */
  readonly aliases?: readonly string[]
}
export type OptionSpecs = Readonly<Record<string, OptionSpec>>

/** Where the locks are: every command has these options. */
export const STORE_OPTIONS: OptionSpecs = {
  url: { type: 'string', valueName: 'URL', help: 'file:FOLDER, postgres://…, redis://…; -: from input' },
  nodes: { type: 'string', valueName: 'A,B,…', help: 'servers: replicas, sentinels, a Cluster, or a quorum' },
  sentinels: { type: 'string', valueName: 'A,B,…', help: 'sentinels that know the primary' },
  'sentinel-name': { type: 'string', valueName: 'NAME', help: 'what they call it' },
  prefix: { type: 'string', valueName: 'TEXT', help: 'sets locks apart (default __halocksmith:)' },
  table: { type: 'string', valueName: 'NAME', help: 'the table in PostgreSQL (default halocksmith)' },
}

export interface ParsedArgs {
  readonly values: Readonly<Record<string, string | boolean | undefined>>
  readonly positionals: readonly string[]
  /** The words behind `--`. Undefined: there is no `--`. */
  readonly rest: readonly string[] | undefined
}

export function parseCommandLine(args: readonly string[], specs: OptionSpecs): ParsedArgs {
  const end = args.indexOf('--')
  const own = end === -1 ? args : args.slice(0, end)
  const names = new Map(Object.entries(specs).flatMap(([name, { aliases: also = [] }]) => [name, ...also].map((one) => [one, name])))
  const options = Object.fromEntries(
    [...names].map(([one, name]) => [one, { type: (specs[name] as OptionSpec).type, ...(one.length === 1 && { short: one }) }]),
  )
  // Not strict, because our own messages say more.
  const { tokens } = parseArgs({ args: [...own], options, strict: false, tokens: true })
  const values: Record<string, string | boolean | undefined> = {}
  const positionals: string[] = []
  for (const token of tokens) {
    if (token.kind === 'positional') {
      // No command takes two words. So this one probably begins the command to run, and `--` is missing. Return the rest unread, for the
      // message that says so.
      if (positionals.length > 0 && end === -1) return { values, positionals: [...positionals, ...own.slice(token.index)], rest: undefined }
      positionals.push(token.value)
    }
    if (token.kind !== 'option') continue
    const name = /^--.$/.test(token.rawName) ? undefined : names.get(token.name)
    if (name === undefined) throw unknown(token.rawName, specs)
    const { type, valueName: value } = specs[name] as OptionSpec
    const isMissing = !token.value || (!token.inlineValue && token.value.startsWith('--'))
    if (type === 'string' && isMissing) throw new UsageError(`${token.rawName} needs a value: ${value}`)
    if (type === 'boolean' && token.value !== undefined) throw new UsageError(`${token.rawName} takes no value`)
    values[name] = token.value ?? true
  }
  return { values, positionals, rest: end === -1 ? undefined : args.slice(end + 1) }
}

function unknown(name: string, specs: OptionSpecs): UsageError {
  const meant = findClosestMatch(name.replace(/^-+/, ''), Object.keys(specs))
  return new UsageError(`there is no option ${name}${meant === undefined ? '' : `: did you mean --${meant}?`}`)
}
