// @ts-check
/** Locates the built package, and describes the machine and the library versions. */
import { readFileSync } from 'node:fs'
import { cpus, loadavg } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { getInstalledVersion, getPinnedVersions } from '../../scripts/nested-packages.mjs'

const ROOT = new URL('../../', import.meta.url)
/** The directory of another build to measure, such as a checkout of an earlier version. Worker processes inherit the variable. */
const { BENCH_PACKAGE } = process.env
const PACKAGE_ROOT = BENCH_PACKAGE ? pathToFileURL(join(BENCH_PACKAGE, '/')) : ROOT
const { bin, exports } = JSON.parse(readFileSync(new URL('package.json', PACKAGE_ROOT), 'utf8'))

export const BENCH_DIR = fileURLToPath(new URL('bench', ROOT))
export const CLI = fileURLToPath(new URL(bin.halocksmith, PACKAGE_ROOT))

/**
 * Returns the URL of a public entry point. This directory is a separate package, so the name `halocksmith` does not resolve here.
 *
 * @param {string} subpath a key of `exports`
 * @param {'import' | 'require'} [condition]
 */
export function entryPoint(subpath, condition = 'import') {
  return new URL(exports[subpath][condition].default, PACKAGE_ROOT).href
}

export function describeMachine() {
  const libraries = Object.keys(getPinnedVersions(BENCH_DIR)).flatMap((name) => {
    const version = getInstalledVersion(name, BENCH_DIR)
    return version === undefined ? [] : [`${name} ${version}`]
  })
  const machine = `${cpus().length} cores (${cpus()[0]?.model.trim()}, ${process.platform}), load ${loadavg()[0]?.toFixed(1)} at start`
  return `Measured ${new Date().toISOString().slice(0, 10)}: ${machine}; ${[`Node ${process.versions.node}`, ...libraries].join(', ')}.`
}
