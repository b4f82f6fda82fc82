import { type Document, MongoClient } from 'mongodb'
import { beforeAll, describe } from 'vitest'
import { testRecordFleet } from '../../support/record-fleet.js'
import { testRecordedData } from '../../support/recorded-data.js'
import { useRecordServer } from '../../support/servers/record-servers.js'
import { transactOnSession } from '../../support/store/guard-suite.js'

/** Processes of a released version and of the current version share one collection. */

const target = useRecordServer('mongodb-replica-set')
let client: MongoClient
let databaseCount = 0
beforeAll(() => {
  client = new MongoClient(target.url)
  return () => client.close()
})

describe('3.5.3 and the current version', () => {
  testRecordFleet(
    target,
    async () => target.server.url({ database: `app${databaseCount++}` }),
    () => ({ transact: transactOnSession(client, client.db().collection('counter')), outside: client.startSession() }),
    // With the URL, each locksmith would start a thread, which takes longer than its test.
    () => ({ url: undefined, client }),
  )
})

testRecordedData<Document[]>('mongodb', async () => {
  const db = client.db(`app${databaseCount++}`)
  const collection = db.collection('halocksmith')
  return {
    getOptions: () => ({ client: db }),
    transact: (work) => client.withSession((session) => session.withTransaction(work)),
    async loseWrites() {
      const run = db.command.bind(db)
      db.command = async (command, options) => {
        if (command.updates === undefined) return run(command, options)
        const updates = command.updates.filter(({ u }: Document) => u.value === undefined)
        return updates.length === 0 ? { n: 0 } : run({ ...command, updates }, options)
      }
    },
    dump: async () => ((await collection.findOne({ reservedUntil: { $gt: 0 } })) ? collection.find().toArray() : undefined),
    load: (documents) => collection.insertMany(documents),
  }
})
