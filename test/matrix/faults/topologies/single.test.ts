import { describe, test } from 'vitest'
import { useWorkers } from '../../../support/processes/processes.js'
import { SINGLE_IN_ORDER, SINGLE_THAT_FORGETS, SINGLE_THAT_KEEPS } from './single.js'
import { RUN_MS, surviveFaults } from './survive.js'

useWorkers('file')

describe.concurrent('four processes with four claims each go on while servers fail, on', () => {
  test(SINGLE_THAT_KEEPS.name, (context) => surviveFaults(SINGLE_THAT_KEEPS, context), RUN_MS)
  test(SINGLE_IN_ORDER.name, (context) => surviveFaults(SINGLE_IN_ORDER, context), RUN_MS)
  test(SINGLE_THAT_FORGETS.name, (context) => surviveFaults(SINGLE_THAT_FORGETS, context), RUN_MS)
})
