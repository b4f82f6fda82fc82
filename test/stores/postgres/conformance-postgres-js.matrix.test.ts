// Repeats test/stores/postgres/conformance.ci.test.ts with postgres.js.

import postgresJs from 'postgres'
import { afterAll, beforeAll } from 'vitest'
import { usePostgres } from '../../support/servers/postgres.js'
import { postgresSuite } from '../../support/servers/postgres-suite.js'
import { testCases } from '../../support/store/store-cases.js'

const postgres = usePostgres()
let sql: postgresJs.Sql | undefined
beforeAll(() => {
  if (postgres.port !== 0) sql = postgresJs(postgres.server.url())
})
afterAll(() => sql?.end())

testCases(
  'PostgreSQL, with a postgres.js client',
  postgresSuite(postgres, () => ({ client: sql })),
)
