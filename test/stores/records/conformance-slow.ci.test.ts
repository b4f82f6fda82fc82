import { describe, test } from 'vitest'
import { openMemoryBackend } from './memory-records.js'
import { virtualSuite } from './virtual-suite.js'

// The first is the limit for the timings in docs/custom-stores.md. The second needs the longer ones that the page prescribes.
describe.each([50, 200])('with a round trip of %i ms', (roundTripMs) => {
  for (const { name, run } of virtualSuite(openMemoryBackend, roundTripMs)) test(name, run)
})
