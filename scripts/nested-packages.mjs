// @ts-check
/** Helpers for directories with their own package.json, whose dependencies the rest of the project does not need. */
import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

/**
 * Runs `npm ci` in the directory if a dependency is missing or has the wrong version. Returns whether all dependencies are installed.
 *
 * @param {string} dir
 * @param {(line: string) => void} log
 */
export function installPackages(dir, log) {
  const stale = Object.entries(getPinnedVersions(dir)).filter(([name, version]) => getInstalledVersion(name, dir) !== version)
  if (stale.length === 0) return true
  log(`npm ci --prefix ${dir}: ${stale.map(([name, version]) => `${name} ${version}`).join(', ')}`)
  const { status, stderr, error } = spawnSync('npm', ['ci', '--no-audit', '--no-fund', '--loglevel=error', '--prefix', dir], {
    encoding: 'utf8',
    stdio: ['ignore', 'ignore', 'pipe'],
    // On Windows npm is a batch file.
    shell: process.platform === 'win32',
  })
  if (status === 0) return true
  log(`npm ci failed: ${error?.message ?? stderr.trim().split('\n').slice(-3).join(' ')}`)
  return false
}

/**
 * @param {string} name
 * @param {string} dir only this directory is searched, because a parent may have another version of the package
 * @returns {string | undefined} undefined if the package is not installed
 */
export function getInstalledVersion(name, dir) {
  // Module resolution would fail for a package that does not export its package.json.
  const file = join(dir, 'node_modules', name, 'package.json')
  // npm also accepts versions with a leading v.
  return existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')).version.replace(/^v/, '') : undefined
}

/**
 * @param {string} dir
 * @returns {Record<string, string>} the directory's dependencies and their pinned versions
 */
export function getPinnedVersions(dir) {
  return JSON.parse(readFileSync(join(dir, 'package.json'), 'utf8')).devDependencies
}
