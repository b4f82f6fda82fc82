// @ts-check
/** Maps each Lua source to the tests that cover it. The most specific test comes first, because the first failure kills a mutant. */

/** The conformance suite on a single server. `conformance.run.ts` runs it for many mutants at once. */
export const CONFORMANCE = 'conformance suite'

const SCRIPTS = 'test/stores/redis/scripts.test.ts'
const FAST_PATH = 'test/stores/redis/scripts-fast-path.ci.test.ts'
const POOLS = 'test/stores/redis/scripts-pools.test.ts'
const VOTER = 'test/stores/redis/scripts-voter.test.ts'
const GRACE = 'test/stores/redis/scripts-grace.ci.test.ts'
const FLUSH = 'test/stores/redis/grace/flush.ci.test.ts'
const FULL_MEMORY = 'test/stores/redis/scripts-out-of-memory.test.ts'
const DATES = 'test/stores/redis/conformance/clock-skew.ci.test.ts'
const CONFLICTS = 'test/stores/redis/conflicts.ci.test.ts'
const DATA = 'test/stores/redis/faults/server-data.ci.test.ts'
const OTHER_SERVERS = 'test/stores/redis/server-quirks.ci.test.ts'

const CLAIM_TESTS = [CONFORMANCE, SCRIPTS, 'test/stores/redis/v2-key-conflicts.ci.test.ts', CONFLICTS, FULL_MEMORY, OTHER_SERVERS]
const V2_TESTS = ['test/stores/redis/setnx.ci.test.ts', 'test/v2/setups.ci.test.ts']
const GENERAL_TESTS = [
  CONFORMANCE,
  SCRIPTS,
  'test/stores/redis/scripts-grants.test.ts',
  'test/stores/redis/scripts-permits.test.ts',
  POOLS,
  GRACE,
  VOTER,
  FULL_MEMORY,
  CONFLICTS,
  DATES,
  DATA,
  'test/stores/redis/faults/server-memory.ci.test.ts',
  OTHER_SERVERS,
]

/** @type {readonly (readonly [string, readonly string[]])[]} path prefixes relative to lua/; the first match wins */
const TESTS = [
  ['ops/check-grace', [GRACE, 'test/stores/redis/grace/restarts.ci.test.ts', 'test/stores/redis/grace/cluster.ci.test.ts']],
  ['includes/grace-', [GRACE, FLUSH]],
  ['ops/pool', [POOLS, SCRIPTS, FULL_MEMORY]],
  ['mark-voter', [VOTER, FULL_MEMORY]],
  ['includes/voter', [VOTER, DATES]],
  ['includes/claim', CLAIM_TESTS],
  ['includes/period', CLAIM_TESTS],
  ['includes/v2-check', CLAIM_TESTS],
  ['includes/v2-', V2_TESTS],
  ['batch', [...GENERAL_TESTS, FLUSH, ...V2_TESTS]],
  ['fast-path/acquire', [...CLAIM_TESTS, FAST_PATH]],
  ['fast-path/', [...GENERAL_TESTS, FAST_PATH]],
  ['', GENERAL_TESTS],
]

/** @param {string} path relative to lua/ */
export function getTests(path) {
  return TESTS.find(([prefix]) => path.startsWith(prefix))?.[1] ?? []
}
