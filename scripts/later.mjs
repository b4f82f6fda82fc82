// @ts-check
// Makes compiled modules load others when they first need them, so that a program pays for what it uses (docs/internals/decisions.md).
//
// tsc has written `const b_js_1 = require("./b.js");`, and `b_js_1.name` wherever a name is used. Both become calls of a function which loads
// the module once. The sources keep their plain imports, which tools and tests understand.

import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

/** Those at which the ways of programs part. What others import is loaded with them. */
const FORKS = [
  // What importing the package loads: classes and functions that are not used yet.
  ...['events', 'v2/lock-function', 'locksmith/locksmith'],
  // One store of several, over one client of many.
  ...['store/choose', 'store/redis/open', 'store/redis/clients/detect', 'store/redis/topology/store-maker'],
  // Help, a command or an error. Not `cli/run`: the command that it starts may be one that replaces this package.
  'cli/program',
  // The thread first.
  'cli/main',
]

/** @param {string} dist where tsc has written to */
export function loadLater(dist) {
  for (const module of FORKS) {
    const file = join(dist, `${module}.js`)
    writeFileSync(file, withLateImports(readFileSync(file, 'utf8'), module))
  }
}

/**
 * @param {string} code
 * @param {string} module
 */
function withLateImports(code, module) {
  const imports = [...code.matchAll(/^const (\w+) = (require\("[^"]+"\));$/gm)]
  if (imports.length === 0) throw new Error(`${module} imports nothing that could be loaded later`)
  const names = imports.map(([, name]) => name)
  const uses = new RegExp(`\\b(new )?(${names.join('|')})\\.(\\w+)`, 'g')
  const late = imports.map(([, name, load]) => `let ${name}$; const ${name} = () => ${name}$ ??= ${load};`)
  // After jest.resetModules(), what is loaded would get error classes of its own, which are not those that the program has imported.
  late.push(`if (process.env.JEST_WORKER_ID !== undefined) { ${names.map((name) => `${name}();`).join(' ')} }`)
  const [first] = /** @type {[RegExpExecArray]} */ (imports)
  const body = imports.reduce((rest, [line]) => rest.replace(`${line}\n`, ''), code)
  const used = body.replace(uses, (_, isNew, name, member) => (isNew ? `new (${name}().${member})` : `${name}().${member}`))
  const missed = new RegExp(`\\b(?:${names.join('|')})\\b(?!\\(\\))`).exec(used)
  if (missed) throw new Error(`${module} uses ${missed[0]} in a way that can't be made late`)
  return `${body.slice(0, first.index)}${late.join('\n')}\n${used.slice(first.index)}`
}
