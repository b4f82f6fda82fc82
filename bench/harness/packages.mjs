// @ts-check
/** Locates the built package, and describes the machine and the library versions. */
import { readFileSync } from 'node:fs'
import { cpus, loadavg } from 'node:os'
import { fileURLToPath } from 'node:url'
import { getInstalledVersion, getPinnedVersions } from '../../scripts/nested-packages.mjs'

const ROOT = new URL('../../', import.meta.url)
const { bin, exports } = JSON.parse(readFileSync(new URL('package.json', ROOT), 'utf8'))

export const BENCH_DIR = fileURLToPath(new URL('bench', ROOT))
export const CLI = fileURLToPath(new URL(bin.halocksmith, ROOT))

/**
 * Returns the URL of a public entry point. This directory is a separate package, so the name `halocksmith` does not resolve here.
 *
 * @param {string} subpath a key of `exports`
 * @param {'import' | 'require'} [condition]
 */
export function entryPoint(subpath, condition = 'import') {
  return new URL(exports[subpath][condition].default, ROOT).href
}

export function describeMachine() {
  const libraries = Object.keys(getPinnedVersions(BENCH_DIR)).flatMap((name) => {
    const version = getInstalledVersion(name, BENCH_DIR)
    return version === undefined ? [] : [`${name} ${version}`]
  })
  const machine = `${cpus().length} cores (${cpus()[0]?.model.trim()}, ${process.platform}), load ${loadavg()[0]?.toFixed(1)} at start`
  return `Measured ${new Date().toISOString().slice(0, 10)}: ${machine}; ${[`Node ${process.versions.node}`, ...libraries].join(', ')}.`
}
