import { afterAll, beforeAll, beforeEach } from 'vitest'
import { usePostgres } from '../../support/servers/postgres.js'
import { type Bouncer, findBouncer, NO_BOUNCER, startBouncer } from '../../support/servers/postgres-bouncer.js'
import { postgresSuite } from '../../support/servers/postgres-suite.js'
import { testCases } from '../../support/store/store-cases.js'

/** Behind a pooler that has another connection for each transaction, and keeps messages to itself. */

const postgres = usePostgres()
let bouncer: Bouncer | undefined
beforeAll(async () => {
  if (findBouncer() !== undefined && postgres.port !== 0) bouncer = await startBouncer(postgres.server, { poolSize: 3 })
})
beforeEach(({ skip }) => skip(bouncer === undefined, NO_BOUNCER))
afterAll(() => bouncer?.close())
const url = () => postgres.server.url({ port: bouncer?.port ?? 0 })

testCases(
  'PgBouncer, with a direct address for messages',
  postgresSuite(postgres, () => ({ url: url(), listenUrl: postgres.server.url() })),
)

/** Cases that prove what a session is told, when nothing else would do. */
const TOLD = [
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
const alone = postgresSuite(postgres, () => ({ url: url() }), { asksRegularly: true })
testCases(
  'PgBouncer alone',
  alone.map((one) => (TOLD.some((name) => one.name.startsWith(name)) ? { ...one, skip: 'nobody is told anything there' } : one)),
)
