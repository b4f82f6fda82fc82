// Repeats test/stores/postgres/conformance.ci.test.ts with postgres.js.

import { describe } from 'vitest'
import { usePostgres } from '../../support/servers/postgres.js'
import { postgresSuite } from '../../support/servers/postgres-suite.js'
import { POSTGRES_JS } from '../../support/store/postgres-clients.js'
import { testCases } from '../../support/store/store-cases.js'

const postgres = usePostgres()

describe.each(Object.entries(POSTGRES_JS))('%s', (_, driver) => {
  // The store only reads the settings of the client, which therefore never connects.
  testCases(
    'PostgreSQL, with a postgres.js client',
    postgresSuite(postgres, () => ({ client: driver(postgres.url), postgres: { driver } })),
  )
})
