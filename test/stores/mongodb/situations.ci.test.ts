import { MongoClient } from 'mongodb'
import { describe } from 'vitest'
import { waitForPrimary } from '../../../scripts/servers/mongodb-server.mjs'
import { toBlockableMongodb } from '../../support/servers/blocks.js'
import { type MongodbServer, useRecordServer } from '../../support/servers/record-servers.js'
import { testSituations, UNKNOWN_CODE } from '../../support/store/situation-suite.js'

const NOT_WRITABLE_PRIMARY = 10_107

describe.each(['mongodb-standalone', 'mongodb-replica-set'] as const)('%s', (name) => {
  const mongodb = useRecordServer<MongodbServer>(name)
  const run = (command: object) => mongodb.server.command(command)
  const failWrites = async (errorCode: number) => {
    await run({
      configureFailPoint: 'failCommand',
      mode: 'alwaysOn',
      data: { failCommands: ['insert', 'update', 'findAndModify'], errorCode },
    })
    return () => run({ configureFailPoint: 'failCommand', mode: 'off' })
  }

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
      // A standalone server cannot step down.
      if (name === 'mongodb-standalone') return failWrites(NOT_WRITABLE_PRIMARY)
      await run({ replSetStepDown: 600, force: true })
      return () => run({ replSetFreeze: 0 }).then(() => waitForPrimary([mongodb.server]))
    },
    getServer: () => toBlockableMongodb(mongodb.server),
    readOnlyCause: /primary|failCommand/i,
    failWrites: () => failWrites(UNKNOWN_CODE),
  })
})
