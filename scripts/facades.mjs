// @ts-check
// Writes the facades that expose one CommonJS implementation to both `import` and `require`, with types (docs/internals/decisions.md).
//
// Each entry point, such as fence/index, already has index.js and index.d.ts, both CommonJS. This script adds:
// - index.mjs, index.d.mts: the same exports as an ES module
// - main.cjs, main.d.cts, for an entry point with a default export: require() returns that function, with all others as its properties
//
// Entry points are read from package.json and exports from the compiled modules, so there is no list to maintain here.

import { appendFileSync, readFileSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { basename, dirname, join } from 'node:path'

const require = createRequire(import.meta.url)

const BANNER = '// Written by scripts/facades.mjs.\n'

/**
 * For an entry point, a module beside it that has some of its exports and imports far less. The ES module takes those exports from there,
 * so that a bundler can drop the rest: an error class needs no store, and `guard()` needs no Redis client.
 *
 * @type {Record<string, string>}
 */
export const PARTS = { index: 'api', 'fence/index': 'fence/guard' }

/**
 * @param {string} root the package directory
 * @param {string} dist the directory that contains the compiled code and types
 */
export function writeFacades(root, dist) {
  const { exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
  for (const [entry, conditions] of Object.entries(exports)) {
    if (typeof conditions === 'string') continue
    const module = conditions.import.default.replace(/^\.\/dist\//, '').replace(/\.mjs$/, '')
    const values = Object.keys(require(join(dist, `${module}.js`))).filter((name) => name !== 'default')
    const declared = readDeclaredExports(join(dist, `${module}.d.ts`))
    const undeclared = values.filter((name) => !declared.has(name))
    if (undeclared.length > 0) throw new Error(`${module}: exports missing from the type declarations: ${undeclared.join(', ')}`)
    const named = esmFacade(dist, module, values)
    const files = declared.delete('default') ? callableFacade(entry, named, [...declared]) : named
    if (entry === './lockfile') Object.assign(files, inlineLockfileFacade(join(dist, `${module}.js`), values))
    for (const [file, text] of Object.entries(files)) writeFileSync(join(dist, dirname(module), file), BANNER + text)
  }
}

/**
 * @param {string} dist
 * @param {string} module
 * @param {string[]} values
 * @returns {Record<string, string>} file name -> text
 */
function esmFacade(dist, module, values) {
  const part = PARTS[module]
  const getSource = (/** @type {string} */ name) => (part && name in require(join(dist, `${part}.js`)) ? part : module)
  const statements = [...new Set(values.map(getSource))].map(
    (source) => `export { ${values.filter((name) => getSource(name) === source).join(', ')} } from './${basename(source)}.js'\n`,
  )
  return {
    [`${basename(module)}.mjs`]: statements.join(''),
    [`${basename(module)}.d.mts`]: `export * from './${basename(module)}.js'\n`,
  }
}

/**
 * @param {string} entry
 * @param {Record<string, string>} named the facade of index.js without the default export
 * @param {string[]} declared the runtime exports and the exported types
 * @returns {Record<string, string>} file name -> text
 */
function callableFacade(entry, named, declared) {
  const summary = entry === '.' ? 'Creates a lock function with the callback API of halocksmith 2' : 'The default export'
  const withDefault = `export { default } from './main.cjs'\n`
  return {
    'main.cjs': `'use strict'
const { default: halocksmith, ...named } = require('./index.js')
module.exports = Object.assign(halocksmith, named)
`,
    'main.d.cts': `import { default as factory, ${declared.join(', ')} } from './index.js'
/** ${summary}. Every other export is a property of this function. */
declare function halocksmith(...args: Parameters<typeof factory>): ReturnType<typeof factory>
declare namespace halocksmith {
  export { ${declared.join(', ')} }
}
export = halocksmith
`,
    'index.mjs': withDefault + named['index.mjs'],
    'index.d.mts': withDefault + named['index.d.mts'],
  }
}

/**
 * Makes index.js itself add the properties to `lock`. The ES module then needs no default import of CommonJS, for which bundlers add 600
 * bytes of helpers, and loads one file less.
 *
 * @param {string} file the path of index.js
 * @param {string[]} values
 * @returns {Record<string, string>} file name -> text
 */
function inlineLockfileFacade(file, values) {
  appendFileSync(file, '\nconst { default: callable, ...functions } = exports;\nObject.assign(callable, functions);\n')
  return {
    'main.cjs': `'use strict'\nmodule.exports = require('./index.js').lock\n`,
    'index.mjs': `export { lock as default, ${values.join(', ')} } from './index.js'\n`,
  }
}

/**
 * Returns the names that a .d.ts file from tsc exports, including types, which do not exist at run time. Throws on unknown export syntax.
 *
 * @param {string} file
 * @returns {Set<string>}
 */
function readDeclaredExports(file) {
  const text = readFileSync(file, 'utf8').replace(/\/\*[\s\S]*?\*\//g, '')
  const statements = text.match(/^export (?:type )?\{[^}]*\}.*$|^export\b.*$/gm) ?? []
  return new Set(statements.flatMap((statement) => parseExport(statement, file)))
}

const LIST = /^export (?:type )?\{([^}]*)\}/
const STAR = /^export \* from '(.+)\.js'/
const DECLARATION =
  /^export (?:\* as|(?:declare )?(?:abstract )?(?:class|const|enum|function|interface|let|namespace|type)) (\w+)|^export (default)\b/

/**
 * @param {string} statement
 * @param {string} file
 * @returns {string[]}
 */
function parseExport(statement, file) {
  const list = LIST.exec(statement)
  if (list) return (list[1] ?? '').split(',').flatMap((item) => item.match(/\w+(?=\s*$)/) ?? [])
  const star = STAR.exec(statement)
  if (star) return [...readDeclaredExports(join(dirname(file), `${star[1]}.d.ts`))].filter((name) => name !== 'default')
  const declaration = DECLARATION.exec(statement)
  const name = declaration?.[1] ?? declaration?.[2]
  if (!name) throw new Error(`${file}: unsupported export statement: ${statement}`)
  return [name]
}
