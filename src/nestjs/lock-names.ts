/** Resolves the lock names of a `@Locked` call from its arguments. A missing value throws instead of becoming part of a name. */

import { LockOptionError } from '../api.js'
import { readOption } from '../checks.js'

/**
 * One or more lock names, or a function that computes them from the method's arguments. In a string, `{0}` is replaced with the first
 * argument, and `{0.id}` with its `id` property.
 */
export type LockNames<Args extends unknown[] = unknown[]> = string | readonly string[] | ((...args: Args) => string | readonly string[])

/** The content of a placeholder: an argument index followed by property names, such as `0.customer.id`. */
const PLACEHOLDER = /^\d+(\.[\w$-]+)*$/
/** The string forms of missing values. `null` and `NaN` match only if they are not part of a word or an ID. */
const MISSING_VALUE = /undefined|\[object \w+\]|(?<![A-Za-z\d])(?:null|NaN)(?![A-Za-z\d])/

type LockNameResolver = (args: readonly unknown[]) => string | readonly string[]

/** Validates the `names` argument of `@Locked`, and returns a function that resolves the names for one call. */
export function compileLockNames(names: LockNames<never[]>): LockNameResolver {
  return readOption('names', names, () => createResolver(names))
}

function createResolver(names: LockNames<never[]>): LockNameResolver {
  if (typeof names === 'function') return (args) => checkComputedNames(names(...(args as never[])))
  if (typeof names === 'string') return compileTemplate(names)
  if (!Array.isArray(names) || names.length === 0) {
    throw new LockOptionError('names', names, 'must be a string, a non-empty array of strings, or a function that returns either')
  }
  const resolvers = Array.from(names, compileTemplate)
  return (args) => resolvers.map((resolve) => resolve(args))
}

function compileTemplate(template: string): (args: readonly unknown[]) => string {
  if (typeof template !== 'string') throw new LockOptionError('name', template, 'must be a string')
  // The parts at odd indexes are placeholders.
  const parts = template.split(/\{([^{}]*)\}/)
  for (const [i, part] of parts.entries()) {
    if (i % 2 === 0 ? !/[{}]/.test(part) : PLACEHOLDER.test(part)) continue
    // Parameter names are not supported, because minifiers change them.
    const reason = 'supports only positional placeholders, such as {0} or {0.id}. For anything else, pass a function: (id) => `…`'
    throw new LockOptionError('name', template, reason)
  }
  return (args) => parts.map((part, i) => (i % 2 === 0 ? part : resolvePlaceholder(part, args, template))).join('')
}

function resolvePlaceholder(path: string, args: readonly unknown[], template: string): string {
  let value: unknown = args
  for (const key of path.split('.')) value = (value as Record<string, unknown> | null | undefined)?.[key]
  const isNonEmpty = typeof value === 'string' && value !== ''
  if (isNonEmpty || Number.isFinite(value) || typeof value === 'bigint' || typeof value === 'boolean') return String(value)
  throw new LockOptionError(`{${path}}`, value, `in lock name ${JSON.stringify(template)} must be a non-empty string or a number`)
}

/** Rejects names into which a template literal has interpolated a missing value. */
function checkComputedNames(names: string | readonly string[]): string | readonly string[] {
  for (const name of Array.isArray(names) ? names : [names]) {
    const missing = typeof name === 'string' && MISSING_VALUE.exec(name)?.[0]
    if (!missing) continue
    const reason = `contains ${missing}, which indicates a missing value. If that is intended, use a string with a placeholder such as {0}`
    throw new LockOptionError('name', name, reason)
  }
  return names
}
