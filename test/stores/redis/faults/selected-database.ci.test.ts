import { expect, type TestContext, test } from 'vitest'
import { ONE_PER_ADAPTER } from '../../../support/clients/adapters.js'
import { configureLibrary, type RawClient } from '../../../support/clients/libraries.js'
import { getSelectMethods, type SelectDatabase } from '../../../support/clients/select-database.js'
import { type DedicatedServerOptions, type FaultFixture, useFaultFixtures } from '../../../support/faults/fixture.js'
import { until } from '../../../support/util/until.js'

/** C13: the application selects another database on the client that it passed to a locksmith. */

const openFixture = useFaultFixtures()

const CASES = ONE_PER_ADAPTER.flatMap(({ name, connect }) =>
  Object.entries(getSelectMethods(name)).map(([method, select]) => ({ name, method, select, connect })),
)
type Case = (typeof CASES)[number]

const SELECTED_DATABASE = 5

/** Lua script that lists the databases containing keys that match a pattern. */
const FIND_DATABASES = `local found = {}
for database = 0, 15 do
  redis.call('SELECT', database)
  if #redis.call('KEYS', ARGV[1]) > 0 then found[#found + 1] = database end
end
return found`

const findDatabases = (fixture: FaultFixture): Promise<unknown> =>
  fixture.redis.command('EVAL', FIND_DATABASES, 0, `${fixture.keys.prefix}*`)

async function openWithExternalClient(
  context: TestContext,
  connect: Case['connect'],
  ownServer?: DedicatedServerOptions,
): Promise<{ fixture: FaultFixture; raw: RawClient }> {
  const fixture = await openFixture(context, ownServer)
  const { raw, dispose } = await connect(fixture.proxy.port)
  context.onTestFinished(dispose)
  return { fixture, raw }
}

/** A second application that selected the same database, and bypasses the proxy. */
async function openSecond(fixture: FaultFixture, { connect, select }: Pick<Case, 'connect' | 'select'>, context: TestContext) {
  const { raw, dispose } = await connect(fixture.server.port)
  context.onTestFinished(dispose)
  await select(raw, SELECTED_DATABASE)
  return fixture.createLocksmith({ client: raw })
}

test.concurrent.for(CASES)(
  '$name, by $method: locks stay in the selected database after the connection is dropped',
  async (testCase, context) => {
    const { fixture, raw } = await openWithExternalClient(context, testCase.connect)
    await testCase.select(raw, SELECTED_DATABASE)
    const locksmith = await fixture.createLocksmith({ client: raw, ttlMs: 9_000 })
    const second = await openSecond(fixture, testCase, context)
    const [lock, otherLock] = [await locksmith.acquire(fixture.name), await second.acquire('theirs')]
    fixture.proxy.blackHole(() => true)
    expect(await locksmith.acquire('theirs', { waitMs: 6_000 }).catch(({ code }) => code)).toBe('LOCK_TIMEOUT')
    await lock.extend()
    expect(await second.tryAcquire(fixture.name)).toBeNull()
    expect(await findDatabases(fixture)).toEqual([SELECTED_DATABASE])
    expect([await lock.release(), await otherLock.release()]).toEqual([{ released: true }, { released: true }])
    expect(fixture.events.all('lost')).toEqual([])
    await locksmith.close()
  },
)

test.concurrent.for(CASES)(
  '$name, by $method: selecting while a lock is held leaves all locks in the original database',
  async (testCase, context) => {
    const { fixture, raw } = await openWithExternalClient(context, testCase.connect)
    const locksmith = await fixture.createLocksmith({ client: raw, ttlMs: 3_000 })
    const other = await fixture.createLocksmith({ direct: true })
    const lock = await locksmith.acquire(fixture.name)
    await testCase.select(raw, SELECTED_DATABASE)
    await fixture.proxy.onCommand(fixture.matchOperation('R'), 'pass').hit(2)
    await lock.extend()
    expect([await other.tryAcquire(fixture.name), await locksmith.tryAcquire(fixture.name)]).toEqual([null, null])
    const later = await locksmith.acquire('later')
    // The library reconnects to the database that it has on record.
    fixture.proxy.resetConnections()
    expect(await other.tryAcquire('later')).toBeNull()
    expect((await locksmith.query()).held.map(({ name }) => name).sort()).toEqual(['later', fixture.name].sort())
    expect(await findDatabases(fixture)).toEqual([0])
    expect([await lock.release(), await later.release()]).toEqual([{ released: true }, { released: true }])
    expect(fixture.events.all('lost')).toEqual([])
    await locksmith.close()
  },
)

test.concurrent.for(ONE_PER_ADAPTER)(
  '$name: acquires the first lock in the selected database while the owner blocks the connection',
  async ({ name, connect }, context) => {
    const fixture = await openFixture(context, {})
    const { raw, dispose } = await connect(fixture.server.port)
    context.onTestFinished(dispose)
    const locksmith = await fixture.createLocksmith({ client: raw })
    // The adapter has recorded the id of the connection.
    await until(async () => /^cmdstat_client(\|info)?:/m.test(await fixture.redis.command('INFO', 'commandstats')))
    await (getSelectMethods(name)['a plain command'] as SelectDatabase)(raw, SELECTED_DATABASE)
    blockOn(raw, 'no job')
    const lock = await locksmith.acquire(fixture.name)
    expect(await findDatabases(fixture)).toEqual([SELECTED_DATABASE])
    expect(await lock.release()).toEqual({ released: true })
    await locksmith.close()
  },
)

test.concurrent.for([
  { id: 'redis 4', method: 'its method', database: 0, waits: false },
  { id: 'redis 4', method: 'its method', database: SELECTED_DATABASE, waits: true },
  { id: 'redis 6', method: 'its method', database: 0, waits: false },
  { id: 'redis 6', method: 'a plain command', database: SELECTED_DATABASE, waits: true },
  { id: 'ioredis 6', method: 'its method', database: 0, waits: false },
  { id: 'ioredis 6', method: 'a plain command', database: SELECTED_DATABASE, waits: true },
])('$id, by $method: locks in database $database if blocked before it is identified', async ({ id, method, database, waits }, context) => {
  const { fixture, raw } = await openWithExternalClient(context, configureLibrary(id, { disableClientInfo: true }).connect, {})
  await (getSelectMethods(id)[method] as SelectDatabase)(raw, database)
  blockOn(raw, 'jobs')
  // Opens another connection, in database 0.
  await fixture.redis.command('PING')
  const listing = fixture.proxy.onCommand(/^CLIENT LIST/, 'pass')
  const locksmith = await fixture.createLocksmith({ client: raw })
  const acquiring = locksmith.acquire(fixture.name)

  if (waits) {
    // A second listing shows that the first did not settle the database.
    await listing.hit(2)
    expect(await findDatabases(fixture)).toEqual([])
    await fixture.redis.command('EVAL', "redis.call('SELECT', ARGV[1]) redis.call('RPUSH', 'jobs', 'job')", 0, database)
  }
  await acquiring
  expect(await findDatabases(fixture)).toEqual([database])
  await locksmith.close()
})

test.concurrent('locks in the selected database if the connection was dropped silently before the first lock', async (context) => {
  const { fixture, raw } = await openWithExternalClient(context, configureLibrary('ioredis 6', { db: SELECTED_DATABASE }).connect, {})
  const locksmith = await fixture.createLocksmith({ client: raw })
  await until(async () => /^cmdstat_client(\|info)?:/m.test(await fixture.redis.command('INFO', 'commandstats')))
  const id = await raw.client('ID')
  fixture.proxy.blackHole(() => true)
  await fixture.redis.command('CLIENT', 'KILL', 'ID', id)

  await locksmith.acquire(fixture.name)
  expect(await findDatabases(fixture)).toEqual([SELECTED_DATABASE])
  await locksmith.close()
})

test.concurrent.for([
  { user: 'a user who may write', rules: [], hasKeys: false },
  { user: 'a read-only user', rules: ['-@write'], hasKeys: true },
])('redis 4 hides its database: it is found without CLIENT INFO, for $user', async ({ rules, hasKeys }, context) => {
  const fixture = await openFixture(context, {})
  await fixture.redis.command('ACL', 'SETUSER', 'app', 'on', '>secret', '~*', '&*', '+@all', '-client', ...rules)
  const { raw, dispose } = await configureLibrary('redis 4', { username: 'app', password: 'secret' }).connect(fixture.server.port)
  context.onTestFinished(dispose)
  await (raw as RawClient).select(SELECTED_DATABASE)
  const other = await fixture.createLocksmith({ url: `redis://127.0.0.1:${fixture.server.port}/${SELECTED_DATABASE}` })
  const locksmith = await fixture.createLocksmith({ client: raw })

  await (hasKeys ? other : locksmith).acquire(fixture.name)
  expect((await (hasKeys ? locksmith : other).query()).held).toMatchObject([{ name: fixture.name }])
  await Promise.all([locksmith.close(), other.close()])
})

/** Blocks the connection, like a queue worker that waits for its next job. */
function blockOn(raw: RawClient, list: string): void {
  const args = ['BLPOP', list, '0']
  if (raw.send_command) return void raw.send_command('blpop', args.slice(1), () => {})
  const reply = raw.customCommand ? raw.customCommand(args) : raw.call ? raw.call(...args) : raw.sendCommand(args)
  reply.catch(() => {})
}
