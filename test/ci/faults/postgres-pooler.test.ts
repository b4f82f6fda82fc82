import { beforeEach, expect, onTestFinished, test } from 'vitest'
import { waitersOf } from '../../support/locksmiths.js'
import { useWorkers } from '../../support/processes/processes.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { type Bouncer, findBouncer, NO_BOUNCER, startBouncer } from '../../support/servers/postgres-bouncer.js'
import { Contenders, useLocksInPostgres } from '../../support/servers/postgres-locks.js'
import { settles } from '../../support/util/settles.js'

/** Programs that reach the server through a PgBouncer in transaction mode, and know nothing of that. */

const postgres = usePostgres()
const makeLocksmith = useLocksInPostgres()
useWorkers()

let bouncer: Bouncer
beforeEach(async ({ skip }) => {
  skip(findBouncer() === undefined, NO_BOUNCER)
  bouncer = await startBouncer(postgres.server, { poolSize: 2 })
  onTestFinished(() => bouncer.close())
})

test('a short program has its lock at once', async () => {
  const database = await postgres.database()
  await makeLocksmith({ url: database.url() }).using('k', () => {})
  const locksmith = makeLocksmith({ url: database.url({ port: bouncer.port }) })
  await settles(locksmith.using('k', () => {}))
})

test('waiters get their turn without messages, and somebody says how they would get it sooner', async () => {
  const warnings: string[] = []
  const note = (warning: Error) => void warnings.push(warning.message)
  process.on('warning', note)
  onTestFinished(() => void process.off('warning', note))
  const database = await postgres.database()
  const [a, b] = [0, 1].map(() => makeLocksmith({ url: database.url({ port: bouncer.port }) })) as [ReturnType<typeof makeLocksmith>, any]
  const lock = await a.acquire('k')
  const waiting = b.acquire('k')
  await waitersOf(a, 'k')
  await settles(Promise.all([lock.release(), waiting]))
  expect(warnings.filter((text) => text.includes('listenUrl')).length).toBeGreaterThan(0)
})

test.each([true, false])('no two of five processes are ever inside, with an address for messages: %j', async (direct) => {
  const database = await postgres.database()
  const url = database.url({ port: bouncer.port })
  const contenders = await Contenders.start(url, direct ? { postgres: { listenUrl: database.url() } } : {})
  for (let holds = 0; holds < 50; holds++) await contenders.entered()
  expect(await contenders.end()).toMatchObject({ violations: [], failures: [] })
})

test('a pooler that is started anew interrupts nobody', async () => {
  const database = await postgres.database()
  const url = database.url({ port: bouncer.port })
  const contenders = await Contenders.start(url, { postgres: { listenUrl: database.url() }, ttlMs: 600_000 }, 3)
  for (let time = 0; time < 3; time++) {
    await bouncer.close()
    bouncer = await startBouncer(postgres.server, { poolSize: 2, port: bouncer.port })
    await contenders.entered()
  }
  expect(await contenders.end()).toMatchObject({ violations: [], failures: [] })
})
