/** Loads optional peer dependencies, such as database drivers, if the application has installed them. */

import { createRequire } from 'node:module'
import { resolve } from 'node:path'

interface Outcome<Package> {
  readonly loaded?: Package
  readonly error?: unknown
}

export function optionalRequire<Package>(name: string): Outcome<Package> {
  return withRequire((load) => {
    const loaded = load(name) as Package & { default?: Package }
    return loaded.default ?? loaded
  })
}

/** Returns the path of the package's entry point. */
export function optionalResolve(name: string): Outcome<string> {
  return withRequire((load) => load.resolve(name))
}

/** Whether the process or the system had no free file descriptor. It is then unknown whether a package is installed. */
export function isOutOfDescriptors(error: unknown): boolean {
  const { code } = Object(error)
  return code === 'EMFILE' || code === 'ENFILE'
}

/**
 * Resolves the package from this module, then from the working directory, because this code may be bundled. Bundlers do not follow
 * `createRequire()`. If both attempts fail, `error` is the error of the first.
 */
function withRequire<Package>(use: (load: NodeJS.Require) => Package): Outcome<Package> {
  // If Node.js cannot open a `package.json`, it reports the package as missing, and caches that until the process ends.
  const openError = tryOpenFile()
  if (isOutOfDescriptors(openError)) return { error: openError }

  let firstError: unknown
  for (const parentPath of [typeof __filename === 'string' ? __filename || '/' : '/', 'index.js']) {
    try {
      // `resolve` throws for the relative path if the working directory has been deleted.
      return { loaded: use(createRequire(resolve(parentPath))) }
    } catch (error) {
      firstError ??= error
    }
  }
  return { error: firstError }
}

/** Returns the error, if any. The module is not imported, because some edge runtimes lack it. */
function tryOpenFile(): unknown {
  // Without `--allow-read`, Deno would stop the process and prompt for that permission.
  if ('Deno' in globalThis) return undefined

  try {
    const { openSync, closeSync } = process.getBuiltinModule('node:fs')
    closeSync(openSync(process.execPath, 'r'))
    return undefined
  } catch (error) {
    return error
  }
}
