import { MongoClient } from 'mongodb'
import { beforeAll, describe } from 'vitest'
import { guard } from '../../../src/fence/index.js'
import { createLocksmith } from '../../../src/index.js'
import { useRecordServer } from '../../support/servers/record-servers.js'
import { testGuard, transactOnSession } from '../../support/store/guard-suite.js'
import { testBasics } from '../../support/store/record-suite.js'

const mongodb = useRecordServer('mongodb-replica-set')

describe('a replica set', () => testBasics(mongodb))

describe('guard()', () => {
  let client: MongoClient
  beforeAll(() => {
    client = new MongoClient(mongodb.url)
    return () => client.close()
  })
  testGuard(() => {
    const transact = transactOnSession(client, client.db().collection('counter'))
    return { guard, create: () => createLocksmith({ client }), transact, outside: client.startSession() }
  })
})
