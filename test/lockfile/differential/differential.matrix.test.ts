// Repeats test/lockfile/differential/differential.ci.test.ts with more seeds.

import { expect, test } from 'vitest'
import { parseSeed } from '../../support/util/random.mjs'
import { compare } from './compare.js'

const FIRST_SEED = parseSeed(process.env.HALOCKSMITH_LOCKFILE_SEED ?? '1')
const SEED_COUNT = parseSeed(process.env.HALOCKSMITH_LOCKFILE_COUNT ?? '2000')

test.runIf(process.platform === 'linux')(`does no worse than proper-lockfile in ${SEED_COUNT} seeds from ${FIRST_SEED}`, async () => {
  expect((await compare(FIRST_SEED, SEED_COUNT)).join('\n\n')).toBe('')
})
