import { afterAll, beforeAll, beforeEach } from 'vitest'
import { findPgBouncer, NO_PGBOUNCER, type PgBouncer, startPgBouncer } from '../../support/servers/pgbouncer.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { postgresSuite } from '../../support/servers/postgres-suite.js'
import { testCases } from '../../support/store/store-cases.js'

/**
 * Runs the store contract behind a transaction pooler, which may switch connections between transactions and does not deliver
 * notifications.
 */

const postgres = usePostgres()
let bouncer: PgBouncer | undefined
beforeAll(async () => {
  if (findPgBouncer() !== undefined && postgres.port !== 0) bouncer = await startPgBouncer(postgres.server, { poolSize: 3 })
})
beforeEach(({ skip }) => skip(bouncer === undefined, NO_PGBOUNCER))
afterAll(() => bouncer?.close())
const url = () => postgres.server.url({ port: bouncer?.port ?? 0 })

testCases(
  'PgBouncer with a direct listenUrl',
  postgresSuite(postgres, () => ({ url: url(), listenUrl: postgres.server.url() })),
)

/** Conformance cases that can only pass if notifications are delivered. */
const NOTIFICATION_CASES = [
  'requests: a ticket brings a claim back',
  'grants: a pushed grant',
  'grants: asking again makes a pushed grant',
  'handing on: a lone waiter hears',
  'overview: a release by force',
  'outcomes: whoever waits when a section ends',
  'outcomes: a waiter that was granted the lock meanwhile',
  'outcomes: who wants the lock gets it',
  'outcomes: what is forgotten is told',
  'steals: whoever steals a name',
]
const pooledCases = postgresSuite(postgres, () => ({ url: url() }), { polls: true })
testCases(
  'PgBouncer without listenUrl',
  pooledCases.map((testCase) =>
    NOTIFICATION_CASES.some((name) => testCase.name.startsWith(name))
      ? { ...testCase, skip: 'PgBouncer does not deliver notifications' }
      : testCase,
  ),
)
