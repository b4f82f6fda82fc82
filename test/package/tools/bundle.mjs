// Bundles a program for Node.js as each tool's documentation shows, and prints the tool's warnings.
//
//   node bundle.mjs <tool> <cjs|esm> <program> <output file> [<file that replaces fs>]

import { basename, dirname, resolve } from 'node:path'
import { promisify } from 'node:util'

const [tool, format, program, outfile, fsAlias] = process.argv.slice(2)
const alias = fsAlias === undefined ? {} : { fs: fsAlias }

const TOOLS = {
  async esbuild() {
    const { build } = await import('esbuild')
    // Drivers require Node's modules, which esbuild leaves to a `require` that an ES module lacks. halocksmith itself must not need this.
    const needsRequire = format === 'esm' && /^(postgres|mysql|mongodb)/.test(program)
    const js = needsRequire ? "import { createRequire } from 'node:module'; const require = createRequire(import.meta.url);" : ''
    const { warnings } = await build({
      entryPoints: [program],
      bundle: true,
      platform: 'node',
      format,
      outfile,
      alias,
      banner: { js },
      logLevel: 'silent',
    })
    for (const { text } of warnings) console.log(text)
  },
  async rolldown() {
    const { build } = await import('rolldown')
    const onLog = (_level, { message }) => console.log(message)
    await build({ input: program, platform: 'node', resolve: { alias }, onLog, output: { format, file: outfile } })
  },
  async vite() {
    const { build, createLogger } = await import('vite')
    await build({
      configFile: false,
      logLevel: 'warn',
      customLogger: { ...createLogger('warn'), warn: console.log, warnOnce: console.log },
      resolve: { alias },
      ssr: { noExternal: true },
      build: {
        ssr: program,
        outDir: dirname(outfile),
        emptyOutDir: false,
        rolldownOptions: { output: { format, entryFileNames: basename(outfile) } },
      },
    })
  },
  async webpack() {
    const { default: webpack } = await import('webpack')
    const output = { path: dirname(outfile), filename: basename(outfile), module: format === 'esm' }
    // Without minification, which takes most of the time.
    const stats = await promisify(webpack)({
      mode: 'production',
      target: 'node',
      entry: resolve(program),
      output,
      experiments: { outputModule: output.module },
      // Aliases do not apply to Node's modules, which are external.
      externals: fsAlias === undefined ? {} : { fs: `node-commonjs ${fsAlias}` },
      optimization: { minimize: false },
    })
    const { errors, warnings } = stats.toJson('errors-warnings')
    for (const { message } of [...errors, ...warnings]) console.log(message)
  },
}

await TOOLS[tool]()
