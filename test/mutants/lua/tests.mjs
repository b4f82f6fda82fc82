// @ts-check
/** Which tests run a script: for each source the nearest first, because a mutant is done with at the first failure. */

/** The conformance suite on one server, which `conformance.run.ts` runs for many mutants at once. */
export const CONFORMANCE = 'conformance suite'

const SCRIPTS = 'test/integration/scripts.test.ts'
const VOTER = 'test/integration/scripts-voter.test.ts'
const FULL_MEMORY = 'test/integration/scripts-full-memory.test.ts'
const DATES = 'test/conformance/store-dates.test.ts'
const CONFLICTS = 'test/ci/integration/conflicts.test.ts'
const DATA = 'test/ci/faults/server-data.test.ts'
const OTHERS = 'test/ci/integration/other-servers.test.ts'

/** @type {readonly (readonly [string, readonly string[]])[]} beginnings of paths below lua/, the first that fits counts */
const TESTS = [
  ['setnx', ['test/integration/setnx.test.ts']],
  ['mark-voter', [VOTER, FULL_MEMORY]],
  ['includes/voter', [VOTER, DATES]],
  ['short/acquire', [CONFORMANCE, SCRIPTS, 'test/ci/integration/keys-of-v2.test.ts', CONFLICTS, FULL_MEMORY, OTHERS]],
  ['', [CONFORMANCE, SCRIPTS, VOTER, FULL_MEMORY, CONFLICTS, DATES, DATA, 'test/matrix/faults/server-memory.test.ts', OTHERS]],
]

/** @param {string} path below lua/ */
export function testsOf(path) {
  return TESTS.find(([beginning]) => path.startsWith(beginning))?.[1] ?? []
}
