// @ts-check
// Joins compiled modules that are loaded together into one file each: to find and read a hundred files takes Node longer than to run them
// (docs/internals/decisions.md).
//
// A joined module is a function in `dist/joined/<group>.js`, which runs when it is first required, as a file would. In its old place stands a line that
// leads there, so that whatever is not joined finds it.

import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, posix } from 'node:path'

/**
 * What programs load in one go, by the modules with which it begins: importing the package, making a locksmith, and then what its address needs. What a later
 * group shares with an earlier one is in that.
 *
 * @type {Readonly<Record<string, readonly string[]>>}
 */
const GROUPS = {
  start: ['cli/compiled', 'cli/inherited-files', 'cli/starter'],
  package: ['index'],
  locksmith: [
    ...['options/locksmith', 'locksmith/claims', 'locksmith/abandoned', 'store/choose'],
    // To know what an address or a client is for.
    ...['store/redis/options/redis-options', 'store/postgres/options', 'store/postgres/address', 'store/file/address', 'store/misplaced'],
  ],
  redis: ['store/redis/open', 'store/redis/redis-store', 'store/redis/clients/common/connection', 'store/redis/clients/node-redis/wire'],
  callers: ['store/redis/clients/detect', 'store/redis/clients/common/caller-client', 'store/redis/clients/common/caller-server'],
  ioredis: ['store/redis/clients/ioredis/client'],
  'node-redis': ['store/redis/clients/node-redis/client'],
  nodes: ['store/redis/topology/nodes-store', 'store/redis/topology/store-maker'],
  documents: ['store/documents/document-store'],
  file: ['store/file/open'],
  postgres: ['store/postgres/open'],
  cli: ['cli/program', 'cli/commands', 'cli/server', 'cli/notices', 'cli/leaving', 'cli/plan', 'cli/run', 'cli/verbose', 'cli/list'],
  keeper: ['cli/keeping'],
}

/** The program of a thread: it shares no module with others, and is one file. */
const THREAD = 'cli/command-thread'

/** As tsc writes them, and `later.mjs`: those of the second kind are loaded later. */
const REQUIRE = /\brequire\(["'](\.[^"']+)\.js["']\)/g
const HAS_PLACE = /\b__dirname\b/
const AT_ONCE = /^(?:(?:const|var) \w+ = |__exportStar\()?require\("(\.[^"]+)\.js"\)/gm

/** @param {string} dist where tsc has written to */
export function joinModules(dist) {
  /** @type {Map<string, string>} module -> the group that it is in */
  const homes = new Map()
  /** @type {Map<string, string>} module -> its code */
  const codes = new Map()
  for (const [group, roots] of Object.entries(GROUPS)) {
    for (const root of roots) {
      if (!existsSync(join(dist, `${root}.js`))) throw new Error(`there is no ${root}, with which ${group} begins`)
      collect(dist, root, group, homes, codes)
    }
  }
  mkdirSync(join(dist, 'joined'))
  for (const group of Object.keys(GROUPS)) {
    const own = [...codes].filter(([module]) => homes.get(module) === group)
    writeFileSync(join(dist, 'joined', `${group}.js`), textOf(group, own, homes))
  }
  /** @type {Map<string, string>} */
  const ofThread = new Map()
  /** @type {Map<string, string>} */
  const threadCodes = new Map()
  collect(dist, THREAD, 'thread', ofThread, threadCodes)
  for (const [module, group] of homes) {
    const way = posix.relative(posix.dirname(module), `joined/${group}.js`)
    writeFileSync(join(dist, `${module}.js`), `module.exports = require("${way.startsWith('.') ? way : `./${way}`}")("${module}")\n`)
  }
  writeFileSync(join(dist, `${THREAD}.js`), `${textOf('thread', [...threadCodes], ofThread)}load("${THREAD}")\n`)
}

/**
 * A module with all that it loads at once.
 *
 * @param {string} dist
 * @param {string} module
 * @param {string} group
 * @param {Map<string, string>} homes
 * @param {Map<string, string>} codes
 */
function collect(dist, module, group, homes, codes) {
  if (homes.has(module)) return
  const code = readFileSync(join(dist, `${module}.js`), 'utf8')
  // It has to do with the place in which it stands, which a bundler may change.
  if (HAS_PLACE.test(code) && !module.startsWith('cli/')) return
  homes.set(module, group)
  codes.set(module, code)
  for (const [, path = ''] of code.matchAll(AT_ONCE)) collect(dist, posix.join(posix.dirname(module), path), group, homes, codes)
}

/**
 * @param {string} group
 * @param {readonly (readonly [module: string, code: string])[]} modules
 * @param {ReadonlyMap<string, string>} homes
 */
function textOf(group, modules, homes) {
  const functions = modules.map(([module, code]) => {
    const body = code.replace(/^"use strict";\n/, '').replace(REQUIRE, (_, path) => {
      const wanted = posix.join(posix.dirname(module), path)
      const home = homes.get(wanted)
      if (home === undefined) return `require("../${wanted}.js")`
      return home === group ? `load("${wanted}")` : `require("./${home}.js")("${wanted}")`
    })
    // In brackets: V8 then compiles it at once, and not first for a look at where it ends.
    const place = HAS_PLACE.test(code) ? `const __dirname = \`\${here}/../${posix.dirname(module)}\`;\n` : ''
    return `"${module}": (function (module, exports) {\n${place}${body}}),\n`
  })
  return `"use strict";
// Written by scripts/join.mjs.
${modules.some(([, code]) => HAS_PLACE.test(code)) ? 'const here = __dirname;\n' : ''}const modules = {
${functions.join('\n').replace(/[^\0-\x7f]/g, escaped)}};
const loaded = new Map();
function load(name) {
  let module = loaded.get(name);
  if (module === undefined) {
    module = { exports: {} };
    loaded.set(name, module);
    modules[name](module, module.exports);
  }
  return module.exports;
}
module.exports = load;
// For tests.
load.loaded = loaded;
`
}

/**
 * A text with only letters of ASCII takes half the memory, and V8 half the time to read it.
 *
 * @param {string} unit
 */
function escaped(unit) {
  return `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`
}
