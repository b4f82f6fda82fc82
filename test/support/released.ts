import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Keys, Step } from '../released/operations.mjs'
import { extract, unpack } from '../released/package.mjs'
import type { Programs } from '../released/programs.mjs'

export interface ReleasedVersion {
  /** Names its fixtures in `test/released`. */
  readonly commit: string
}

interface RedisRecording extends ReleasedVersion {
  readonly operations: Readonly<Record<string, readonly Step[]>>
  readonly programs: Programs
  readonly v2: { readonly api: Keys; readonly protocol: Keys }
  readonly voters: readonly Keys[]
  readonly promoterChannel: string
}

const file = (name: string): Buffer => readFileSync(new URL(`../released/${name}`, import.meta.url))

const load = (commit: string): RedisRecording => ({ commit, ...JSON.parse(file(`${commit}.json`).toString()) })

/** Introduced format 1 of the Redis state and of serialized locks. */
export const FIRST_RELEASE = load('da99270')
/** Added `once` results and fences. */
const SECOND = load('b351d6e')
/** Added the SQLite and PostgreSQL stores, and typed `once` results. */
export const THIRD_RELEASE = load('28a67e6')
/** Added SQLite's mutex file, clock tables and linked sockets, and PostgreSQL's schema `halocksmith`. */
const FOURTH = load('4ea823e')
/** Added the records and guard records of MySQL, MongoDB and custom backends, lock files, and PostgreSQL's reservations. */
const V3_1_0 = load('a99f9cb')
/** Added MySQL's commit row, the current claim of lock files, and the notification `lease end`. */
const V3_2_0 = load('d418083')
/** Added locks with an owner, and the rate limiter, which keeps one holder for each call. */
const V3_3_0 = load('ab22b93')
/** Added idempotent requests, a rate limiter's pauses and merged permits, and the expiry of leases in a voter record. */
const V3_4_0 = load('236b8e8')
/** Added a rate limiter's pools with their shares and receipts, and the tombstone that cancels the yields on a quorum. */
const V3_5_0 = load('2b22b0f')
/** Added no format. */
const V3_5_1 = load('544b9f6')
/** Added no format. */
const V3_5_2 = load('e212d09')
/** The last release. Added no format. */
export const V3_5_3 = load('e9e779b')

/** The versions whose processes may share locks with the current version. */
export const RELEASES: readonly RedisRecording[] = [
  FIRST_RELEASE,
  SECOND,
  THIRD_RELEASE,
  FOURTH,
  V3_1_0,
  V3_2_0,
  V3_3_0,
  V3_4_0,
  V3_5_0,
  V3_5_1,
  V3_5_2,
  V3_5_3,
]

const since = (first: RedisRecording): ReleasedVersion[] => RELEASES.slice(RELEASES.indexOf(first))

/** The versions that reject a semaphore request while other processes use a different limit. */
export const WITH_FIXED_LIMITS = [FIRST_RELEASE, SECOND]
/** The versions whose `once` reads results as plain JSON. */
export const WITH_PLAIN_RESULTS = [SECOND]
/** The versions that have the SQLite and PostgreSQL stores. */
export const ON_ALL_STORES = since(THIRD_RELEASE)
/** The versions that have the formats that 3.1.0 added. */
export const SINCE_3_1 = since(V3_1_0)
/** The versions that have locks with an owner, and the rate limiter. */
export const SINCE_3_3 = since(V3_3_0)
/** The versions that have the formats that 3.4.0 added. */
export const SINCE_3_4 = since(V3_4_0)
/** The versions that have the formats that 3.5.0 added. */
export const SINCE_3_5 = since(V3_5_0)
/** The versions that exchange a document with their backend as a state and a queue, as the current one does. */
export const WITH_SPLIT_DOCUMENTS = since(V3_2_0)
/** The versions that store and send exactly what their predecessor does, except the last release: that is what users upgrade from. */
const WITHOUT_NEW_FORMAT: readonly ReleasedVersion[] = [V3_5_1, V3_5_2]

/**
 * Selects the versions for a slow suite. With `HALOCKSMITH_FEWER_VERSIONS`, which `.ci/run` sets, releases without a new format are left out.
 * Of the others, the suite gets `count`: the last, and the first ones, which differ the most. It also gets those since 3.4.0, so that a new
 * one displaces none. The matrix repeats the suite with all.
 */
export function limitInCi<Version>(versions: readonly Version[], count: number): readonly Version[] {
  if (!process.env.HALOCKSMITH_FEWER_VERSIONS) return versions

  const leftToMatrix: readonly unknown[] = WITHOUT_NEW_FORMAT
  const recent: readonly unknown[] = SINCE_3_4
  const candidates = versions.filter((version) => !leftToMatrix.includes(version))
  const firstAndLast = [...candidates.slice(0, count - 1), candidates.at(-1)]
  return candidates.filter((version) => firstAndLast.includes(version) || recent.includes(version))
}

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
