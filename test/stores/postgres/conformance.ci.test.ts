import { usePostgres } from '../../support/servers/postgres.js'
import { postgresSuite } from '../../support/servers/postgres-suite.js'
import { testCases } from '../../support/store/store-cases.js'

const postgres = usePostgres()

testCases(
  'PostgreSQL, with a URL',
  postgresSuite(postgres, () => ({ url: postgres.server.url() })),
)
