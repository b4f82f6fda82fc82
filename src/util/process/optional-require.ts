/** Loads packages that are not dependencies, if the program has installed them. */

import { createRequire } from 'node:module'
import { join } from 'node:path'

/**
 * Looks for the package beside this one, then beside the program, because this code may be in a bundle. Bundlers do not follow such a call.
 * `problem`: why it was not found.
 */
export function optionalRequire<Package>(name: string): { readonly loaded?: Package; readonly error?: unknown } {
  let problem: unknown
  for (const from of [typeof __filename === 'string' ? __filename : '', join(process.cwd(), 'index.js')]) {
    try {
      const found = createRequire(from || '/')(name) as Package & { default?: Package }
      return { loaded: found.default ?? found }
    } catch (error) {
      problem ??= error
    }
  }
  return { error: problem }
}
