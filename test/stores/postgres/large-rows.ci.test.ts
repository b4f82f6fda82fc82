import pg from 'pg'
import createPostgresJs from 'postgres'
import { onTestFinished } from 'vitest'
import { usePostgres } from '../../support/servers/postgres.js'
import { testLargeRows } from '../../support/store/large-rows.js'

const MAX_MESSAGE_BYTES = 10_000_000
const postgres = usePostgres()

testLargeRows('a pool of pg', postgres, MAX_MESSAGE_BYTES, (url) => {
  const client = new pg.Pool({ connectionString: url })
  onTestFinished(() => client.end())
  return { client }
})

testLargeRows('postgres.js', postgres, MAX_MESSAGE_BYTES, (url) => {
  const client = createPostgresJs(url)
  onTestFinished(() => client.end())
  return { client }
})
