/** Makes the names of a call's locks from patterns and its arguments. A missing value is an error, so that it never becomes a part of a name. */

import { readOption } from '../checks.js'
import { LockOptionError } from '../index.js'

/**
 * One name or several, or a function that makes them from the method's arguments. In a text, `{0}` stands for the first argument and
 * `{0.id}` for its property `id`.
 */
export type LockNames<Args extends unknown[] = unknown[]> = string | readonly string[] | ((...args: Args) => string | readonly string[])

/** What braces may contain: the index of an argument and names of properties, such as `0.customer.id`. */
const PATH = /^\d+(\.[\w$-]+)*$/
/** What JavaScript writes into a text for a missing value. `null` and `NaN` count only if they are no part of a word or an id. */
const MISSING = /undefined|\[object \w+\]|(?<![A-Za-z\d])(?:null|NaN)(?![A-Za-z\d])/

type LockNameResolver = (args: readonly unknown[]) => string | readonly string[]

/** Checks the names that a decorator was given. The function that it returns makes the names for a call. */
export function compileLockNames(names: LockNames<never[]>): LockNameResolver {
  return readOption('names', names, () => toFill(names))
}

function toFill(names: LockNames<never[]>): LockNameResolver {
  if (typeof names === 'function') return (args) => checkMade(names(...(args as never[])))
  if (typeof names === 'string') return pattern(names)
  if (!Array.isArray(names) || names.length === 0) {
    throw new LockOptionError('names', names, 'must be a text, an array of texts, or a function that returns one of these')
  }
  const patterns = Array.from(names, pattern)
  return (args) => patterns.map((fill) => fill(args))
}

function pattern(text: string): (args: readonly unknown[]) => string {
  if (typeof text !== 'string') throw new LockOptionError('name', text, 'must be a string')
  // The parts with odd indexes were in braces.
  const parts = text.split(/\{([^{}]*)\}/)
  for (const [i, part] of parts.entries()) {
    if (i % 2 === 0 ? !/[{}]/.test(part) : PATH.test(part)) continue
    // Names of parameters can't work, because a minifier changes them.
    const reason = 'may have only the places of arguments in braces, such as {0} or {0.id}; for anything else, give a function: (id) => `…`'
    throw new LockOptionError('name', text, reason)
  }
  return (args) => parts.map((part, i) => (i % 2 === 0 ? part : valueAt(part, args, text))).join('')
}

function valueAt(path: string, args: readonly unknown[], text: string): string {
  let value: unknown = args
  for (const key of path.split('.')) value = (value as Record<string, unknown> | null | undefined)?.[key]
  const isText = typeof value === 'string' && value !== ''
  if (isText || Number.isFinite(value) || typeof value === 'bigint' || typeof value === 'boolean') return String(value)
  throw new LockOptionError(`{${path}}`, value, `in the lock's name ${JSON.stringify(text)} must be a text that is not empty, or a number`)
}

/** Refuses names in which a template literal has put a missing value. */
function checkMade(made: string | readonly string[]): string | readonly string[] {
  for (const name of Array.isArray(made) ? made : [made]) {
    const missing = typeof name === 'string' && MISSING.exec(name)?.[0]
    if (!missing) continue
    const reason = `was made of a value that is missing: it has ${missing} in it. Where that is a value, use a text with {0}`
    throw new LockOptionError('name', name, reason)
  }
  return made
}
