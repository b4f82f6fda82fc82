// @ts-check
/** Packs and unpacks the built package of a version, so that tests can run it without the git history or a network. */

import { mkdirSync, mkdtempSync, readdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { brotliCompressSync, brotliDecompressSync, constants } from 'node:zlib'

const MODULES = fileURLToPath(new URL('../../node_modules', import.meta.url))

/**
 * Compresses either the package without its type declarations, or only those.
 *
 * @param {string} dir a built checkout
 * @returns {Buffer}
 */
export function pack(dir, isTypes = false) {
  /** @type {Record<string, string>} */
  const files = {}
  for (const path of [
    'package.json',
    ...readdirSync(join(dir, 'dist'), { recursive: true }).map((name) => join('dist', `${name}`)),
  ].sort()) {
    if (!statSync(join(dir, path)).isDirectory() && /\.d\.\w*ts$/.test(path) === isTypes)
      files[path] = readFileSync(join(dir, path), 'utf8')
  }
  const { BROTLI_PARAM_QUALITY, BROTLI_PARAM_LGWIN } = constants
  return brotliCompressSync(JSON.stringify(files), { params: { [BROTLI_PARAM_QUALITY]: 11, [BROTLI_PARAM_LGWIN]: 24 } })
}

/**
 * @param {Buffer} packed
 * @param {string} parentDir the package is unpacked into a new subdirectory, and uses the dependencies of this project
 * @returns {string} the path of the package's ES module entry point
 */
export function unpack(packed, parentDir) {
  const dir = mkdtempSync(join(parentDir, 'released-'))
  extract(packed, dir)
  symlinkSync(MODULES, join(dir, 'node_modules'))
  return join(dir, 'dist/index.mjs')
}

/**
 * @param {Buffer} packed
 * @param {string} dir
 */
export function extract(packed, dir) {
  for (const [path, text] of Object.entries(JSON.parse(brotliDecompressSync(packed).toString()))) {
    mkdirSync(dirname(join(dir, path)), { recursive: true })
    writeFileSync(join(dir, path), text)
  }
}
