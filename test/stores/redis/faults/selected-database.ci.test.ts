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
  '$name: the first lock waits for a blocking command, and for the SELECT behind it',
  async ({ name, connect }, context) => {
    const { fixture, raw } = await openWithExternalClient(context, connect, {})
    const locksmith = await fixture.createLocksmith({ client: raw })
    const blocking = fixture.proxy.onCommand('BLPOP', 'pass')
    blockOn(raw, 'jobs')
    await blocking.hit()
    const selecting = (getSelectMethods(name)['a plain command'] as SelectDatabase)(raw, SELECTED_DATABASE)
    // GLIDE may reorder commands that it gets together.
    if (name === 'GLIDE') await fixture.proxy.onCommand('SELECT', 'pass').hit()
    const acquiring = locksmith.acquire(fixture.name)
    await until(() => fixture.proxy.connections.size > 1 || name === 'GLIDE')
    expect(await findDatabases(fixture)).toEqual([])

    await fixture.redis.command('RPUSH', 'jobs', 'job')
    await Promise.all([selecting, acquiring])
    expect(await findDatabases(fixture)).toEqual([SELECTED_DATABASE])
    await locksmith.close()
  },
)

test.concurrent.for([
  { id: 'redis 5', options: { disableClientInfo: true }, rule: '-client', selects: true, database: SELECTED_DATABASE },
  { id: 'ioredis 5', options: { db: 3 }, rule: '-select', selects: false, database: 0 },
])(
  '$id with $rule locks in database $database, whatever the library believes',
  async ({ id, options, rule, selects, database }, context) => {
    const fixture = await openFixture(context, {})
    await fixture.redis.command('ACL', 'SETUSER', 'app', 'on', '>secret', '~*', '&*', '+@all', rule)
    const { raw, dispose } = await configureLibrary(id, { username: 'app', password: 'secret', ...options }).connect(fixture.server.port)
    context.onTestFinished(dispose)
    if (selects) await (getSelectMethods(id)['a plain command'] as SelectDatabase)(raw, database)
    const locksmith = await fixture.createLocksmith({ client: raw })
    await locksmith.acquire(fixture.name)
    expect(await findDatabases(fixture)).toEqual([database])
    await locksmith.close()
  },
)

test.concurrent.for([
  { user: 'a user who may write, but not MOVE', rules: ['-move'], hasKeys: false },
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

test.concurrent('redis 4 hides its database: a listing finds an empty one without CLIENT INFO, and writes nothing', async (context) => {
  const fixture = await openFixture(context, {})
  await fixture.redis.command('ACL', 'SETUSER', 'app', 'on', '>secret', '~*', '&*', '+@all', '-client')
  const { raw, dispose } = await configureLibrary('redis 4', { username: 'app', password: 'secret' }).connect(fixture.server.port)
  context.onTestFinished(dispose)
  await (raw as RawClient).select(SELECTED_DATABASE)
  const locksmith = await fixture.createLocksmith({ client: raw })

  expect((await locksmith.query()).held).toEqual([])
  expect(await fixture.redis.command('INFO', 'persistence')).toMatch(/^rdb_changes_since_last_save:0\s/m)
  await locksmith.acquire(fixture.name)
  expect(await findDatabases(fixture)).toEqual([SELECTED_DATABASE])
  await locksmith.close()
})

/** Blocks the connection, like a queue worker that waits for its next job. */
function blockOn(raw: RawClient, list: string): void {
  const args = ['BLPOP', list, '0']
  if (raw.send_command) return void raw.send_command('blpop', args.slice(1), () => {})
  const reply = raw.customCommand ? raw.customCommand(args) : raw.call ? raw.call(...args) : raw.sendCommand(args)
  reply.catch(() => {})
}
