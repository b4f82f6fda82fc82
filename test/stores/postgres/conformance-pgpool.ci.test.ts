import { useSharedPgpool } from '../../support/servers/pgpool.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { postgresSuite } from '../../support/servers/postgres-suite.js'
import { testCases } from '../../support/store/store-cases.js'

const postgres = usePostgres()
const getUrl = useSharedPgpool(postgres)

testCases(
  'Pgpool-II, with a URL',
  postgresSuite(postgres, () => ({ url: getUrl() })),
)
