// @ts-check
// Bundles src/ as CommonJS with rolldown (docs/internals/decisions.md).
//
// Entry points, programs and lazy modules keep their paths. The code that they share is in dist/chunks/.

import { readFileSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { build } from 'rolldown'
import { PARTS } from './facades.mjs'

/** Modules that are started by their path, as a process or a thread. */
const PROGRAMS = [
  'cli/main',
  'cli/lock/hold-daemon',
  'cli/lock/takeover-process',
  'cli/process/windows/watchdog-process',
  'lease/halocksmith-thread',
]
/** Bundled separately, because one small file loads faster than the shared chunks. */
const COMMAND_THREAD = 'cli/process/command-thread'
/** Bundled separately, because it is also a package of its own (scripts/pack-lockfile.mjs). */
const LOCKFILE = 'lockfile/index'

const STORES = ['redis', 'postgres', 'mysql', 'mongodb', 'sqlite']

/**
 * The root modules of each chunk. A chunk also contains their static imports, unless an earlier chunk does. By default rolldown emits many
 * small chunks, which take Node longer to resolve than to run.
 *
 * An application's bundler includes a chunk whole. A module that several entry points share must therefore be in an earlier chunk than
 * the stores and the command line. test/package checks what each entry point's bundle contains.
 */
const CHUNKS = {
  base: ['api'],
  'cli-start': ['cli/compile-cache', 'cli/process/inherited-files', 'cli/process/spawn'],
  core: [
    'locksmith/locksmith',
    'store/store-set',
    'store/network-codes',
    'store/token-time',
    'store/grace-record',
    'util/process/at-exit',
    'version',
  ],
  connections: ['store/database-url', 'store/url-parameters', 'store/tls-settings'],
  ...Object.fromEntries(STORES.map((store) => [`${store}-provider`, [`store/${store}/provider`]])),
  'all-stores': ['store/all-stores'],
  redis: ['store/redis/open'],
  nodes: ['store/redis/topology/discovering-store'],
  documents: [
    'store/engine/documents/document-store',
    'store/engine/documents/backend',
    'store/engine/documents/keys',
    'store/failure-policy',
    'util/process/optional-require',
  ],
  sqlite: ['store/sqlite/open'],
  summaries: ['locks/limiter-summary', 'locks/run-summary', 'labels'],
  'wait-reason': ['locks/wait-reason'],
  cli: ['cli/program'],
  'cli-list': ['cli/commands/list'],
  'cli-run': ['cli/args/run-args', 'cli/commands/run'],
}

/**
 * @param {string} root the package directory
 * @param {string} dist the output directory
 */
export async function bundle(root, dist) {
  const src = join(root, 'src')
  const { exports, peerDependencies } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
  const entryPoints = Object.values(exports).flatMap((entry) => entry.import?.default.slice('./dist/'.length, -'.mjs'.length) ?? [])
  /** @param {string} module */
  const toSourcePath = (module) => join(src, `${module}.ts`)
  const groups = Object.entries(CHUNKS).map(([name, modules]) => ({
    name,
    test: (/** @type {string} */ id) => modules.map(toSourcePath).includes(id),
  }))

  /**
   * @param {string[]} modules
   * @param {import('rolldown').OutputOptions['codeSplitting']} codeSplitting
   * @returns {import('rolldown').BuildOptions}
   */
  const createOptions = (modules, codeSplitting) => ({
    cwd: root,
    input: Object.fromEntries(modules.map((module) => [module, toSourcePath(module)])),
    platform: 'node',
    external: Object.keys(peerDependencies),
    makeAbsoluteExternalsRelative: true,
    // Overrides `sideEffects: false` of package.json, which is meant for users' bundlers.
    treeshake: { moduleSideEffects: (_id, isExternal) => !isExternal },
    transform: { target: 'es2022' },
    plugins: [lazyModules(src), builtinsWithoutRequire, plainExports, runtimeOnlyIfUsed],
    onLog: (level, log, report) => report(level === 'warn' ? 'error' : level, log),
    output: {
      dir: dist,
      format: 'cjs',
      exports: 'named',
      esModule: true,
      strict: true,
      // A real import() fails in Jest.
      dynamicImportInCjs: false,
      // Code finds the package's other files from `__dirname`, which must be one level below dist/.
      chunkFileNames: 'chunks/[name].js',
      codeSplitting,
      keepNames: codeSplitting !== false,
      minifyInternalExports: false,
      // Nothing is minified. V8 parses ASCII-only files faster.
      minify: { compress: false, mangle: false, codegen: { removeWhitespace: false, asciiOnly: true } },
      // The documentation is in the type declarations.
      comments: false,
      generatedCode: { symbols: false },
    },
  })
  await build(createOptions([...entryPoints.filter((module) => module !== LOCKFILE), ...Object.values(PARTS), ...PROGRAMS], { groups }))
  await build(createOptions([COMMAND_THREAD], false))
  await build({ ...createOptions([LOCKFILE], false), plugins: [lockfileBuiltins] })
}

/**
 * Emits each module loaded with `require` as a separate entry and preserves the call. By default rolldown would load its code eagerly.
 *
 * @param {string} src
 * @returns {import('rolldown').Plugin}
 */
function lazyModules(src) {
  return {
    name: 'lazy-modules',
    resolveId(path, importer, { kind }) {
      if (kind !== 'require-call' || importer === undefined) return null
      const id = resolve(dirname(importer), path)
      this.emitFile({ type: 'chunk', id: id.replace(/\.js$/, '.ts'), fileName: relative(src, id).replaceAll('\\', '/') })
      return { id, external: true }
    },
  }
}

/**
 * Loads Node's modules with `process.getBuiltinModule`. esbuild leaves `require("node:net")` as it is, which fails in a bundle that is an ES
 * module. rolldown has no option for this.
 *
 * @type {import('rolldown').Plugin}
 */
const builtinsWithoutRequire = {
  name: 'builtins-without-require',
  renderChunk: (code, { imports }) =>
    imports
      .filter((id) => id.startsWith('node:'))
      .reduce((text, id) => text.replaceAll(`require("${id}")`, `process.getBuiltinModule("${id}")`), code),
}

/**
 * Assigns the exports of a chunk, for which rolldown defines getters. They would be a tenth of an application's bundle, and no exported
 * variable is ever reassigned. rolldown has no option for this.
 *
 * @type {import('rolldown').Plugin}
 */
const plainExports = {
  name: 'plain-exports',
  renderChunk: (code) =>
    code.replace(
      /^Object\.defineProperty\(exports, ['"]([\w$]+)['"], \{\s*enumerable: true,\s*get: function ?\(\) \{\s*return ([\w$]+);\s*\}\s*\}\);/gm,
      'exports.$1 = $2;',
    ),
}

/**
 * Removes the import of rolldown's helpers from the chunks that use none. An application's bundler cannot tell that it has no effect.
 *
 * @type {import('rolldown').Plugin}
 */
const runtimeOnlyIfUsed = {
  name: 'runtime-only-if-used',
  renderChunk: (code) => (code.includes('require_rolldown_runtime.') ? code : code.replace(/^const require_rolldown_runtime = .*\n/m, '')),
}

const REPLACEABLE_FS = '\0replaceable-fs'

/**
 * Loads Node's modules for the lock files, which also run on versions without `process.getBuiltinModule`.
 *
 * - `fs` comes from `require('fs')`, so that the mocks and aliases that apply to proper-lockfile apply here too. In an ES module bundle,
 *   esbuild defines a `require` that throws, so `typeof require` cannot replace the `try`. Only the default import is provided.
 * - Other modules bypass mocks where possible, because a test's partial mock of `os` does not affect proper-lockfile.
 *
 * @type {import('rolldown').Plugin}
 */
const lockfileBuiltins = {
  name: 'lockfile-builtins',
  resolveId: (id) => (id === 'node:fs' ? REPLACEABLE_FS : null),
  load: (id) =>
    id === REPLACEABLE_FS
      ? "let fs; try { fs = require('fs') } catch { fs = process.getBuiltinModule('fs') } export { fs as default }"
      : null,
  renderChunk: (code) => code.replace(/require\("node:(\w+)"\)/g, '(process.getBuiltinModule?.("$1") ?? require("$1"))'),
}
