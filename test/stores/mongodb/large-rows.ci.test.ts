import { MongoClient } from 'mongodb'
import { expect, onTestFinished, test } from 'vitest'
import { MongodbBackend } from '../../../src/store/mongodb/mongodb-backend.js'
import { resolveMongodbOptions } from '../../../src/store/mongodb/options.js'
import { useRecordServer } from '../../support/servers/record-servers.js'
import { testLargeRows } from '../../support/store/large-rows.js'

/** The server ends a reply at 16 MiB. */
const MAX_MESSAGE_BYTES = 17_000_000

const target = useRecordServer('mongodb-standalone')

testLargeRows('a MongoClient', target, MAX_MESSAGE_BYTES, (url) => {
  const client = new MongoClient(url, { directConnection: true })
  onTestFinished(() => client.close())
  return { client }
})

test("reads records that exceed the server's limit on a reply several times", async () => {
  await using client = new MongoClient(target.url)
  const keys = Array.from({ length: 18 }, (_, index) => `${10 + index}`)
  const value = 'x'.repeat(6_900_000)
  const records = client.db().collection<{ _id: string }>('largest')
  for (const _id of keys) await records.insertOne({ _id, ...{ version: 1, value } })
  const backend = new MongodbBackend(resolveMongodbOptions({ client }, { collection: 'largest' }, ''))

  for (const count of [3, 11, 18]) {
    const found = await backend.read(keys.slice(0, count), false)
    expect(found.records.map(({ key }) => key)).toEqual(keys.slice(0, count))
  }
}, 120_000)

test('reads all records if the first half is small, and the rest exceeds the limit on a reply', async () => {
  await using client = new MongoClient(target.url)
  const keys = Array.from({ length: 8 }, (_, index) => `${index}`)
  const records = client.db().collection<{ _id: string }>('uneven')
  for (const [index, _id] of keys.entries()) {
    await records.insertOne({ _id, ...{ version: 1, value: 'x'.repeat(index < 4 ? 10 : 6_900_000), heldUntil: 1 } })
  }
  const backend = new MongodbBackend(resolveMongodbOptions({ client }, { collection: 'uneven' }, ''))

  const found = [(await backend.read(keys, false)).records, await backend.scan('', 0, 100)]
  expect(found.map((each) => each.map(({ key }) => key))).toEqual([keys, keys])
}, 120_000)
