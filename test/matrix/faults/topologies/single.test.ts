import { describe, test } from 'vitest'
import { useWorkers } from '../../../support/processes/processes.js'
import { SINGLE_THAT_FORGETS } from './single.js'
import { RUN_MS, surviveFaults } from './survive.js'

useWorkers('file')

describe('four processes with four claims each survive server faults on', () => {
  // `npm run test:histories` covers a server with persistence.
  test(SINGLE_THAT_FORGETS.name, (context) => surviveFaults(SINGLE_THAT_FORGETS, context), RUN_MS)
})
