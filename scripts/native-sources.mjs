// @ts-check

import { mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { build } from 'rolldown'

const SRC = fileURLToPath(new URL('../src/', import.meta.url))
/** Inside node_modules, from where the compiled modules find the drivers. */
const CACHE = fileURLToPath(new URL('../node_modules/.cache/', import.meta.url))

/** @type {ReturnType<typeof compile> | undefined} */
let compiling
let isEnabled = false

/** @param {string} id */
const isReplaced = (id) => isEnabled && id.startsWith(SRC) && id.endsWith('.ts')

/**
 * A Vitest plugin that compiles src/ to CommonJS once per run, and lets Node.js load it. That is faster than Vitest's module runner, and
 * lazy modules stay lazy. `vi.mock()` and `vi.resetModules()` do not affect these modules.
 *
 * It does nothing with coverage or in watch mode, which need Vitest's module graph.
 *
 * @type {import('vitest/config').Plugin}
 */
export const nativeSources = {
  name: 'native-sources',
  enforce: 'pre',
  configureVitest({ vitest: { config }, experimental_defineCacheKeyGenerator }) {
    isEnabled = !config.coverage.enabled && !config.watch
    // A replacement names the directory of this run, so it must not be cached.
    experimental_defineCacheKeyGenerator(({ id }) => (isReplaced(id) ? false : undefined))
  },
  async load(id) {
    if (!isReplaced(id)) return null
    compiling ??= compile()
    const { dir, exportsByFile } = await compiling
    const file = relative(SRC, id).replace(/\.ts$/, '.js')
    const path = JSON.stringify(join(dir, file))
    return [
      `const compiled = process.getBuiltinModule('node:module').createRequire(${path})(${path})`,
      ...(exportsByFile.get(file) ?? []).map((name) => `const _${name} = compiled.${name}; export { _${name} as ${name} }`),
    ].join('\n')
  },
}

/** Each run has its own directory, so that runs can overlap. */
async function compile() {
  mkdirSync(CACHE, { recursive: true })
  const dir = mkdtempSync(join(CACHE, 'native-sources-'))
  process.on('exit', () => rmSync(dir, { recursive: true, force: true }))
  const files = readdirSync(SRC, { recursive: true, encoding: 'utf8' }).filter((path) => path.endsWith('.ts'))
  const { output } = await build({
    input: files.map((path) => join(SRC, path)),
    platform: 'node',
    treeshake: false,
    transform: { target: 'es2022' },
    external: /^[^./\0]/,
    makeAbsoluteExternalsRelative: true,
    logLevel: 'silent',
    plugins: [lazyModules],
    output: {
      dir,
      format: 'cjs',
      exports: 'named',
      strict: true,
      keepNames: true,
      dynamicImportInCjs: false,
      preserveModules: true,
      preserveModulesRoot: SRC,
      comments: false,
      sourcemap: true,
      sourcemapExcludeSources: true,
    },
  })
  return { dir, exportsByFile: new Map(output.flatMap((chunk) => (chunk.type === 'chunk' ? [[chunk.fileName, chunk.exports]] : []))) }
}

/**
 * Preserves each `require` of a lazy module (src/util/lazy.ts).
 *
 * @type {import('rolldown').Plugin}
 */
const lazyModules = {
  name: 'lazy-modules',
  resolveId: (path, importer, { kind }) =>
    kind === 'require-call' && importer !== undefined ? { id: resolve(dirname(importer), path), external: true } : null,
}
