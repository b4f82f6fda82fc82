import { describe, test } from 'vitest'
import { useWorkers } from '../../../support/processes/processes.js'
import { SINGLE_THAT_FORGETS } from './single.js'
import { RUN_MS, surviveFaults } from './survive.js'

useWorkers('file')

describe('four processes with four claims each go on while servers fail, on', () => {
  // `npm run test:histories` has the runs on a server that keeps its data.
  test(SINGLE_THAT_FORGETS.name, (context) => surviveFaults(SINGLE_THAT_FORGETS, context), RUN_MS)
})
