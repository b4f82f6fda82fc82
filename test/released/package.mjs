// @ts-check
/** The packed runtime of a version, so that its processes can be run where its commit, and the network, are not there. */

import { mkdirSync, mkdtempSync, readdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { brotliCompressSync, brotliDecompressSync, constants } from 'node:zlib'

const MODULES = fileURLToPath(new URL('../../node_modules', import.meta.url))

/**
 * What the package runs: no types.
 *
 * @param {string} folder of a built checkout
 * @returns {Buffer}
 */
export function pack(folder) {
  /** @type {Record<string, string>} */
  const files = {}
  for (const path of [
    'package.json',
    ...readdirSync(join(folder, 'dist'), { recursive: true }).map((name) => join('dist', `${name}`)),
  ].sort()) {
    if (!statSync(join(folder, path)).isDirectory() && !/\.d\.\w*ts$/.test(path)) files[path] = readFileSync(join(folder, path), 'utf8')
  }
  const { BROTLI_PARAM_QUALITY, BROTLI_PARAM_LGWIN } = constants
  return brotliCompressSync(JSON.stringify(files), { params: { [BROTLI_PARAM_QUALITY]: 11, [BROTLI_PARAM_LGWIN]: 24 } })
}

/**
 * @param {Buffer} packed
 * @param {string} into an existing folder, in which it gets one of its own, with the dependencies of this project
 * @returns {string} the module that `import 'halocksmith'` would be
 */
export function unpack(packed, into) {
  const folder = mkdtempSync(join(into, 'released-'))
  for (const [path, text] of Object.entries(JSON.parse(brotliDecompressSync(packed).toString()))) {
    mkdirSync(dirname(join(folder, path)), { recursive: true })
    writeFileSync(join(folder, path), text)
  }
  symlinkSync(MODULES, join(folder, 'node_modules'))
  // On Node.js 20, 28a67e6 looks only for better-sqlite3, which has to be compiled. The prebuilt driver has the same methods.
  mkdirSync(join(folder, 'dist/node_modules'))
  writeFileSync(join(folder, 'dist/node_modules/better-sqlite3.js'), "module.exports = require('@photostructure/sqlite').DatabaseSync")
  return join(folder, 'dist/index.mjs')
}
