// Repeats test/stores/postgres/conformance.ci.test.ts with a postgres.js instance that the store shares with the application.

import type postgresJs from 'postgres'
import { afterAll, beforeAll, describe } from 'vitest'
import { usePostgres } from '../../support/servers/postgres.js'
import { postgresSuite } from '../../support/servers/postgres-suite.js'
import { SHARED_POSTGRES_JS } from '../../support/store/shared-postgres-js.js'
import { testCases } from '../../support/store/store-cases.js'

const postgres = usePostgres()

describe.each(Object.entries(SHARED_POSTGRES_JS))('%s', (_, createClient) => {
  let sql: postgresJs.Sql | undefined
  beforeAll(() => {
    if (postgres.port !== 0) sql = createClient(postgres.url)
  })
  afterAll(() => sql?.end())

  testCases(
    'PostgreSQL, with a shared postgres.js client',
    postgresSuite(postgres, () => ({ client: sql })),
  )
})
