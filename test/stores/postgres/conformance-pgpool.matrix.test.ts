// Repeats test/stores/postgres/conformance-pgpool.ci.test.ts with the client libraries.

import { beforeEach, describe } from 'vitest'
import { useSharedPgpool } from '../../support/servers/pgpool.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { postgresSuite } from '../../support/servers/postgres-suite.js'
import { POSTGRES_CLIENTS } from '../../support/store/postgres-clients.js'
import { testCases } from '../../support/store/store-cases.js'

const postgres = usePostgres()
const getUrl = useSharedPgpool(postgres)

describe.each(Object.entries(POSTGRES_CLIENTS).filter(([name]) => name !== 'a URL'))('%s', (_, getOptions) => {
  let options = {}
  beforeEach(() => {
    options = getOptions(getUrl())
  })

  testCases(
    'Pgpool-II',
    postgresSuite(postgres, () => options),
  )
})
