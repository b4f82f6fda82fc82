import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { extract, unpack } from '../released/package.mjs'

export interface ReleasedVersion {
  /** Names its fixtures in `test/released`. */
  readonly commit: string
}

/** The last release. Its processes share locks with the current version, so it is the only one whose package the tests run. */
export const V3_5_3: ReleasedVersion = { commit: 'e9e779b' }

const file = (name: string): Buffer => readFileSync(new URL(`../released/${name}`, import.meta.url))

const unpacked = new Map<string, string>()

/** Unpacks a version's package and returns its path, for a lock worker's `module`. It is removed with the test run's other files. */
export function unpackRelease({ commit }: ReleasedVersion): string {
  const module = unpacked.get(commit) ?? unpack(file(`${commit}.package.br`), process.env.HALOCKSMITH_RUN_DIR ?? tmpdir())
  unpacked.set(commit, module)
  return module
}

/** Unpacks a version's package with its declarations into a new subdirectory, and returns that directory. */
export function unpackReleaseWithTypes({ commit }: ReleasedVersion, parentDir: string): string {
  const dir = join(unpack(file(`${commit}.package.br`), parentDir), '../..')
  extract(file(`${commit}.types.br`), dir)
  return dir
}

interface Subpaths {
  '.': typeof import('../../src/index.js')
  fence: typeof import('../../src/fence/index.js')
  lockfile: typeof import('../../src/lockfile/index.js')
  'rate-limit': typeof import('../../src/rate-limit/index.js')
  store: typeof import('../../src/store/index.js')
  testing: typeof import('../../src/testing/index.js')
}

/** Loads a subpath of a version's package into this process, with the current types. */
export function requireRelease<Subpath extends keyof Subpaths>(release: ReleasedVersion, subpath: Subpath): Subpaths[Subpath] {
  return createRequire(unpackRelease(release))(subpath === '.' ? 'halocksmith' : `halocksmith/${subpath}`)
}
