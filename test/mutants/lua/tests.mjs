// @ts-check
/** Maps each Lua source to the tests that cover it. The most specific test comes first, because the first failure kills a mutant. */

/** The conformance suite on a single server. `conformance.run.ts` runs it for many mutants at once. */
export const CONFORMANCE = 'conformance suite'

const SCRIPTS = 'test/integration/store/redis/scripts.test.ts'
const VOTER = 'test/integration/store/redis/scripts-voter.test.ts'
const FULL_MEMORY = 'test/integration/store/redis/scripts-out-of-memory.test.ts'
const DATES = 'test/conformance/clock-skew.test.ts'
const CONFLICTS = 'test/ci/integration/store/redis/conflicts.test.ts'
const DATA = 'test/ci/faults/server-data.test.ts'
const OTHER_SERVERS = 'test/ci/integration/store/redis/server-quirks.test.ts'

/** @type {readonly (readonly [string, readonly string[]])[]} path prefixes relative to lua/; the first match wins */
const TESTS = [
  ['setnx', ['test/integration/store/redis/setnx.test.ts']],
  ['mark-voter', [VOTER, FULL_MEMORY]],
  ['includes/voter', [VOTER, DATES]],
  [
    'fast-path/acquire',
    [CONFORMANCE, SCRIPTS, 'test/ci/integration/store/redis/v2-key-conflicts.test.ts', CONFLICTS, FULL_MEMORY, OTHER_SERVERS],
  ],
  ['', [CONFORMANCE, SCRIPTS, VOTER, FULL_MEMORY, CONFLICTS, DATES, DATA, 'test/matrix/faults/server-memory.test.ts', OTHER_SERVERS]],
]

/** @param {string} path relative to lua/ */
export function getTests(path) {
  return TESTS.find(([prefix]) => path.startsWith(prefix))?.[1] ?? []
}
