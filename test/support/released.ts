import { readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import type { Keys, Step } from '../released/operations.mjs'
import { unpack } from '../released/package.mjs'
import type { Programs } from '../released/programs.mjs'

/** What `test/released` has of a version. */
export interface Released {
  readonly commit: string
  readonly operations: Readonly<Record<string, readonly Step[]>>
  readonly programs: Programs
  readonly v2: { readonly api: Keys; readonly protocol: Keys }
  readonly voters: readonly Keys[]
  readonly promoterChannel: string
}

const file = (name: string): Buffer => readFileSync(new URL(`../released/${name}`, import.meta.url))

/**
 * The versions whose processes may run beside this one's. The first has state format 1, and serialized locks of version 1; the second has results of `once`
 * and fences as well; those from the fourth on lock in files and in PostgreSQL too.
 */
export const RELEASES: readonly Released[] = ['da99270', 'b351d6e', 'e4a8312', 'fd05190', '671fe20', 'eab4969'].map((commit) => ({
  commit,
  ...JSON.parse(file(`${commit}.json`).toString()),
}))
export const FIRST = RELEASES[0] as Released
/** Those that refuse a semaphore's claim while others have another limit. */
export const WITH_FIXED_LIMITS = RELEASES.slice(0, 3)
/** Those whose `once` reads results as JSON, and nothing more of them. */
export const WITH_PLAIN_RESULTS = RELEASES.slice(1, 3)
/** Those that lock in files and in PostgreSQL too, and do all that this version can do there. */
export const ON_ALL_STORES = RELEASES.slice(3)
/** Of these, `npm test` takes the oldest and the newest, so that it does not grow with each release. `npm run test:all` takes all. */
export const SAMPLE_ON_ALL_STORES = ON_ALL_STORES.filter((_, i, all) => process.env.MODE === 'all' || i === 0 || i === all.length - 1)

const unpacked = new Map<string, string>()

/** A version's package, for processes that run it: the `module` of a lock worker. It goes with the other files of the test run. */
export function moduleOf({ commit }: Released): string {
  const module = unpacked.get(commit) ?? unpack(file(`${commit}.package.br`), process.env.HALOCKSMITH_RUN_FOLDER ?? tmpdir())
  unpacked.set(commit, module)
  return module
}
