import { MongoClient } from 'mongodb'
import { waitForPrimary } from '../../../scripts/mongodb-server.mjs'
import { type MongodbServer, useRecordServer } from '../../support/servers/record-servers.js'
import { testSituations, UNKNOWN_CODE } from '../../support/store/situation-suite.js'

const mongodb = useRecordServer<MongodbServer>('mongodb-replica-set')
const run = (command: object) => mongodb.server.command(command)

testSituations({
  getPort: () => mongodb.server.port,
  getUrl: (port) => mongodb.server.url({ port }),
  openClient(url) {
    // With the default of 30 s, the driver's first attempt to connect would outlast the outages.
    const client = new MongoClient(url, { serverSelectionTimeoutMS: 4_000 })
    return { client, query: () => client.db('admin').command({ sleep: 1, millis: 500, lock: 'none' }), close: () => client.close() }
  },
  async kill() {
    await mongodb.server.stop()
    return () => mongodb.server.start()
  },
  async makeReadOnly() {
    await run({ replSetStepDown: 600, force: true })
    return () => run({ replSetFreeze: 0 }).then(() => waitForPrimary([mongodb.server]))
  },
  readOnlyCause: /primary/i,
  async failWrites() {
    const data = { failCommands: ['insert', 'update', 'findAndModify'], errorCode: UNKNOWN_CODE }
    await run({ configureFailPoint: 'failCommand', mode: 'alwaysOn', data })
    return () => run({ configureFailPoint: 'failCommand', mode: 'off' })
  },
})
