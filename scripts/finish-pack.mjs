// @ts-check
// The `postpack` script: removes `prepare` and itself from the manifest in the file that `npm pack` has just written.
//
// The sources need `prepare` to build dist/. A packed file is already built, but npm treats `prepare` as its install script, and warns about
// it or refuses the package. This script edits the packed file and not package.json, so a failed or concurrent pack cannot change the sources.

import { createHash } from 'node:crypto'
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { gunzipSync, gzipSync } from 'node:zlib'

const MANIFEST = 'package/package.json'
const BLOCK_BYTES = 512
/** The byte ranges of the fields in a tar header. */
const FIELDS = /** @type {const} */ ({ name: [0, 100], size: [124, 136], checksum: [148, 156] })

const { env } = process
// Only npm passes the integrity. `npm publish` and a dry run write no file.
if (env.npm_package_integrity && env.npm_command === 'pack' && env.npm_config_dry_run !== 'true') finishPack()

function finishPack() {
  const file = resolve(
    env.INIT_CWD ?? '.',
    env.npm_config_pack_destination ?? '.',
    `${env.npm_package_name}-${env.npm_package_version}.tgz`,
  )
  const original = existsSync(file) ? readFileSync(file) : undefined
  if (original === undefined || getIntegrity(original) !== env.npm_package_integrity) {
    // npm does not pass on the settings of an .npmrc file.
    console.error(
      `The packed file is not ${file}, so it keeps the scripts "prepare" and "postpack". Pass its directory as --pack-destination`,
    )
    return
  }
  const finished = gzipSync(editEntry(gunzipSync(original), MANIFEST, removePackScripts), { level: 9 })
  const tempFile = `${file}.${process.pid}`
  writeFileSync(tempFile, finished)
  renameSync(tempFile, file)
  console.error(`Removed the scripts "prepare" and "postpack" from the packed file. Its integrity is now ${getIntegrity(finished)}`)
}

/** @param {Buffer} contents */
function getIntegrity(contents) {
  return `sha512-${createHash('sha512').update(contents).digest('base64')}`
}

/** @param {string} text */
function removePackScripts(text) {
  const manifest = JSON.parse(text)
  delete manifest.scripts.prepare
  // This file is not in the package, so packing an installed copy would fail.
  delete manifest.scripts.postpack
  return `${JSON.stringify(manifest, null, 2)}\n`
}

/**
 * Returns a copy of a tar archive in which one text file is changed.
 *
 * @param {Buffer} archive
 * @param {string} path
 * @param {(text: string) => string} edit
 */
function editEntry(archive, path, edit) {
  for (let start = 0; start < archive.length; ) {
    const bodyStart = start + BLOCK_BYTES
    const header = archive.subarray(start, bodyStart)
    const sizeBytes = Number.parseInt(header.toString('ascii', ...FIELDS.size), 8)
    const end = bodyStart + roundUpToBlocks(sizeBytes)
    if (header.toString('utf8', ...FIELDS.name).split('\0')[0] === path) {
      const body = Buffer.from(edit(archive.toString('utf8', bodyStart, bodyStart + sizeBytes)))
      const padded = Buffer.concat([body], roundUpToBlocks(body.length))
      return Buffer.concat([archive.subarray(0, start), resizeHeader(header, body.length), padded, archive.subarray(end)])
    }
    start = end
  }
  throw new Error(`The packed file does not contain ${path}`)
}

/** @param {number} sizeBytes */
function roundUpToBlocks(sizeBytes) {
  return Math.ceil(sizeBytes / BLOCK_BYTES) * BLOCK_BYTES
}

/**
 * @param {Buffer} original
 * @param {number} sizeBytes
 */
function resizeHeader(original, sizeBytes) {
  const header = Buffer.from(original)
  /** @type {(field: readonly [number, number], value: number) => void} */
  const writeOctal = ([start, end], value) => void header.write(`${value.toString(8).padStart(end - start - 1, '0')}\0`, start)
  writeOctal(FIELDS.size, sizeBytes)
  // The checksum is the sum of the header's bytes, with spaces in place of the checksum.
  header.fill(' ', ...FIELDS.checksum)
  const checksum = header.reduce((sum, byte) => sum + byte)
  writeOctal(FIELDS.checksum, checksum)
  return header
}
