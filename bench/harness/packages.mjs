// @ts-check
/** Locates the built package, and describes the machine and the library versions. */
import { readFileSync } from 'node:fs'
import { cpus, loadavg } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { getInstalledVersion, getPinnedVersions } from '../../scripts/nested-packages.mjs'

const ROOT = new URL('../../', import.meta.url)
/** The directories of other builds, such as a checkout of an earlier version. Worker processes inherit the variables. */
const { BENCH_PACKAGE, BENCH_BASELINE } = process.env
const PACKAGE_ROOT = BENCH_PACKAGE ? pathToFileURL(join(BENCH_PACKAGE, '/')) : ROOT
const { bin, exports } = readManifest(PACKAGE_ROOT)

export const BENCH_DIR = fileURLToPath(new URL('bench', ROOT))
export const CLI = fileURLToPath(new URL(bin.halocksmith, PACKAGE_ROOT))

/** The build to compare with. By default it is the measured build itself, so that `clients` and `cpu` show the noise. */
export const BASELINE = describeBuild(BENCH_BASELINE ? pathToFileURL(join(BENCH_BASELINE, '/')) : PACKAGE_ROOT)

/** @param {URL} root */
function readManifest(root) {
  return JSON.parse(readFileSync(new URL('package.json', root), 'utf8'))
}

/** @param {URL} root */
function describeBuild(root) {
  const manifest = readManifest(root)
  const title = root.href === PACKAGE_ROOT.href ? 'itself' : `halocksmith ${manifest.version}`
  const dir = root.href === PACKAGE_ROOT.href ? undefined : fileURLToPath(root)
  return { title, dir, entryUrl: new URL(manifest.exports['.'].import.default, root).href }
}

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
