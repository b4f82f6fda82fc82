// @ts-check
/** What is installed, and in which version. */
import { fileURLToPath } from 'node:url'
import { versionOf } from '../../scripts/own-packages.mjs'

export const BENCH_FOLDER = fileURLToPath(new URL('..', import.meta.url))
const LIBRARY_FOLDER = fileURLToPath(new URL('../..', import.meta.url))

/** @returns {string} of the client that the library brings */
export function clientVersion() {
  return versionOf('@redis/client', LIBRARY_FOLDER) ?? 'of unknown version'
}

/** @returns {string} the SQLite driver in use: the built-in one, or else the development dependency */
export function sqliteVersion() {
  const { sqlite } = process.versions
  return sqlite === undefined ? `@photostructure/sqlite ${versionOf('@photostructure/sqlite', LIBRARY_FOLDER)}` : `SQLite ${sqlite}`
}

/** @param {readonly string[]} names */
export function missingPackages(names) {
  return names.filter((name) => versionOf(name, BENCH_FOLDER) === undefined)
}
