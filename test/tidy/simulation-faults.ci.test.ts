import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { findOutdatedFaults } from '../simulation/fault-list.js'

/** Only the matrix plants these faults, which is long after a change has rewritten their code. */

test('each planted fault of the simulation still applies to the build', () => {
  const dist = fileURLToPath(new URL('../../dist', import.meta.url))
  const outdated = findOutdatedFaults(dist)
  expect(outdated, outdated.join('\n')).toEqual([])
})
