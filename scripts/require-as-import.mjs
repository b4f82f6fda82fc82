// @ts-check

/**
 * A Vite plugin for running src/ without a build, as the tests do. Node's `require` can't load TypeScript, so each `require` of a lazy module
 * (src/util/lazy.ts) becomes a static import. All other code keeps its position, so coverage and stack traces need no source map.
 *
 * @type {import('vite').Plugin}
 */
export const requireAsImport = {
  name: 'require-as-import',
  enforce: 'pre',
  transform: {
    filter: { id: /\/src\/.*\.ts$/, code: 'util/lazy.js' },
    handler(source) {
      /** @type {string[]} */
      const imports = []
      const code = source.replace(/\brequire\((['"]\.[^'"]+['"])\)/g, (call, path) => {
        const name = `__lazy${imports.length}`
        imports.push(`import * as ${name} from ${path}\n`)
        return name.padEnd(call.length)
      })
      return { code: `${code}\n${imports.join('')}`, map: null }
    },
  },
}
