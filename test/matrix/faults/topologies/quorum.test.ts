import { describe, test } from 'vitest'
import { useWorkers } from '../../../support/processes/processes.js'
import { QUORUM } from './quorum.js'
import { RUN_MS, surviveFaults } from './survive.js'

useWorkers('file')

describe('four processes with four claims each survive server faults on', () => {
  test(QUORUM.name, (context) => surviveFaults(QUORUM, context), RUN_MS)
})
