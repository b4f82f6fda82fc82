import { guard } from '../../../../src/fence/index.js'
import { usePostgres } from '../../../support/servers/postgres.js'
import { testInterruptedGrant } from '../../../support/store/interrupted-grant.js'

const postgres = usePostgres()

testInterruptedGrant(postgres, async (lock) => {
  const client = await postgres.server.connect()
  try {
    await client.query('BEGIN')
    await guard(lock, client)
    await client.query('COMMIT')
  } finally {
    await client.end()
  }
})
