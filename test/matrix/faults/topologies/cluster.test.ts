import { describe, test } from 'vitest'
import { useWorkers } from '../../../support/processes/processes.js'
import { BY_NODES } from './cluster.js'
import { RUN_MS, surviveFaults } from './survive.js'

useWorkers('file')

describe('four processes with four claims each survive server faults on', () => {
  test(BY_NODES.name, (context) => surviveFaults(BY_NODES, context), RUN_MS)
})
