import { MongoClient } from 'mongodb'
import { onTestFinished } from 'vitest'
import { useRecordServer } from '../../support/servers/record-servers.js'
import { testLargeRows } from '../../support/store/large-rows.js'

/** The server ends a reply at 16 MiB. */
const MAX_MESSAGE_BYTES = 17_000_000

testLargeRows('a MongoClient', useRecordServer('mongodb-standalone'), MAX_MESSAGE_BYTES, (url) => {
  const client = new MongoClient(url, { directConnection: true })
  onTestFinished(() => client.close())
  return { client }
})
