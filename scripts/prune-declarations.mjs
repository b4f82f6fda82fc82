// @ts-check
// Removes the declaration files that no entry point imports, directly or indirectly. tsc emits one for every source file.

import { readdirSync, readFileSync, rmdirSync, rmSync } from 'node:fs'
import { dirname, join } from 'node:path'

const COMMENT = /\/\*[\s\S]*?\*\//g
const RELATIVE_IMPORT = /\b(?:from|import)\s*\(?['"](\.[^'"]*)\.([cm]?)js['"]/g

/** @param {string} dist a directory with the facades, which are its only `.d.mts` and `.d.cts` files */
export function pruneDeclarations(dist) {
  const entries = readdirSync(dist, { recursive: true, withFileTypes: true })
  const toPath = (/** @type {import('node:fs').Dirent} */ { parentPath, name }) => join(parentPath, name)
  const declarations = entries.map(toPath).filter((path) => /\.d\.[cm]?ts$/.test(path))
  const used = new Set(declarations.filter((path) => !path.endsWith('.d.ts')))
  // The loop also visits the files that it adds.
  for (const file of used) {
    const imports = readFileSync(file, 'utf8').replace(COMMENT, '').matchAll(RELATIVE_IMPORT)
    for (const [, path, kind] of imports) used.add(join(dirname(file), `${path}.d.${kind}ts`))
  }
  for (const file of declarations) if (!used.has(file)) rmSync(file)
  const directories = entries.filter((entry) => entry.isDirectory()).map(toPath)
  for (const directory of directories.sort().reverse()) if (readdirSync(directory).length === 0) rmdirSync(directory)
}
