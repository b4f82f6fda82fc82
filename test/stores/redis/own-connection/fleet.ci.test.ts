import { join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import type { Locksmith, LocksmithOptions } from '../../../../src/index.js'
import { requireRelease, V3_5_3 } from '../../../support/released.js'
import { settles } from '../../../support/util/settles.js'
import { eventually } from '../../../support/util/until.js'
import { type Application, type ApplicationKind, type Feature, getApplicationKinds, type Settings } from './applications.js'
import { type Deployment, openLocksmith, TOPOLOGIES, useDeployment } from './deployments.js'

/** A rolling deploy from 3.5.3, which locks on the application's connection: with equally configured clients, both lock in one place. */

const { createLocksmith: createReleased } = requireRelease(V3_5_3, '.')

const DATABASE = 3
const KEY = '__halocksmith:{job}'
const SOCKET_FILE = 'redis.sock'
const USER = { username: 'app', password: 'first' }
/** These libraries do not add their key prefix to the plain commands in uppercase that 3.5.3 sends. */
const IGNORING_PREFIX = ['redis 6', 'iovalkey']

interface Fleet {
  readonly applications: readonly Application[]
  readonly older: Locksmith
  readonly newer: Locksmith
}

interface FleetSetup {
  /** Runs before the locksmiths are created. */
  prepare?(application: Application): Promise<unknown>
  /** Only for the current version. */
  readonly options?: LocksmithOptions
}

/** Connects a client for each version. */
async function openFleet(
  deployment: Deployment,
  kind: ApplicationKind,
  settings?: Settings,
  { prepare, options }: FleetSetup = {},
): Promise<Fleet> {
  const applications = [await deployment.connect(kind, settings), await deployment.connect(kind, settings)] as const
  for (const application of applications) await prepare?.(application)
  return {
    applications,
    older: openLocksmith({ client: applications[0].client }, createReleased),
    newer: openLocksmith({ client: applications[1].client, ...options }),
  }
}

/** Asserts that each version excludes the other, and returns the lock's keys, each with its database. */
async function expectExclusion(deployment: Deployment, { older, newer }: Fleet): Promise<string[]> {
  const first = await settles(newer.acquire('job'))
  expect(await older.tryAcquire('job')).toBeNull()
  await first.release()

  const second = await settles(older.acquire('job'))
  expect(await newer.tryAcquire('job')).toBeNull()
  expect((await newer.query()).held).toMatchObject([{ name: 'job', fencingToken: second.fencingToken }])
  const keys = await deployment.listKeys()
  await second.release()
  return keys.filter((key) => key.endsWith('{job}'))
}

/** Asserts that the client's key prefix `shop:` is part of the lock's key, and is warned about. */
async function expectAppliedPrefix(deployment: Deployment, kind: ApplicationKind, settings: Settings): Promise<void> {
  const onWarning = vi.fn()
  const fleet = await openFleet(deployment, kind, settings, { options: { onWarning } })
  expect(await expectExclusion(deployment, fleet)).toEqual([`0 shop:${KEY}`])
  await fleet.newer.once('subscribes', () => {})
  expect(onWarning).toHaveBeenCalledWith(expect.objectContaining({ code: 'KEY_PREFIX' }))
}

/** Asserts that the client is refused because its key prefix does not apply to locks, and that the error's step keeps them in place. */
async function expectIgnoredPrefix(deployment: Deployment, kind: ApplicationKind, settings: Settings): Promise<void> {
  const onWarning = vi.fn()
  const fleet = await openFleet(deployment, kind, settings, { options: { prefix: '__halocksmith:', onWarning } })
  expect(() => openLocksmith({ client: fleet.applications[1]?.client })).toThrow("pass prefix: '__halocksmith:'")
  expect(await expectExclusion(deployment, fleet)).toEqual([`0 ${KEY}`])
  await fleet.newer.once('subscribes', () => {})
  expect(onWarning).not.toHaveBeenCalledWith(expect.objectContaining({ code: 'KEY_PREFIX' }))
}

/** Asserts that a lock and the exclusion outlast a new password and the loss of all connections. */
async function expectRotation(deployment: Deployment, fleet: Fleet, username: string, announce: () => unknown): Promise<void> {
  await expectExclusion(deployment, fleet)
  const lock = await fleet.newer.acquire('kept')

  await deployment.command('ACL', 'SETUSER', username, '>second')
  await announce()
  await deployment.command('ACL', 'SETUSER', username, '<first')
  await deployment.killConnections()

  await eventually(() => lock.extend(), { timeoutMs: 15_000 })
  expect(await eventually(() => fleet.older.tryAcquire('kept'), { timeoutMs: 15_000 })).toBeNull()
  expect(await lock.release()).toEqual({ released: true })
  // On a cluster, the other nodes reconnect separately.
  for (const locksmith of [fleet.older, fleet.newer]) await eventually(() => locksmith.query(), { timeoutMs: 15_000 })
  expect(await expectExclusion(deployment, fleet)).toEqual([`0 ${KEY}`])
}

const selectByCommand = ({ send }: Application) => send('SELECT', String(DATABASE))

/** Libraries record the database that their own method selects. A node-redis Sentinel client has no such method. */
async function selectByMethod(application: Application): Promise<void> {
  const { client, send } = application
  await (client.select ? client.select(DATABASE) : selectByCommand(application))
  // The older libraries return no promise.
  await send('PING')
}

describe.each(TOPOLOGIES)('%s', (topology) => {
  const deployment = useDeployment(topology, ['--unixsocket', SOCKET_FILE])
  const kinds = getApplicationKinds(topology)
  const kindsWith = (feature: Feature) => kinds.filter((kind) => kind.has(feature))
  const listField = async (field: string) => [...new Set((await deployment.listConnections()).map(({ fields }) => fields[field]))]

  test.for(kinds)('$name: default settings', async (kind) => {
    expect(await expectExclusion(deployment, await openFleet(deployment, kind))).toEqual([`0 ${KEY}`])
  })

  test.for(kindsWith('database'))('$name: a database in the options', async (kind) => {
    const fleet = await openFleet(deployment, kind, { database: DATABASE })
    expect(await expectExclusion(deployment, fleet)).toEqual([`${DATABASE} ${KEY}`])
  })

  test.for(kindsWith('url'))('$name: a database in the URL', async (kind) => {
    const fleet = await openFleet(deployment, kind, { url: `${deployment.primary.url}/${DATABASE}` })
    expect(await expectExclusion(deployment, fleet)).toEqual([`${DATABASE} ${KEY}`])
  })

  test.for(kindsWith('select'))('$name: a plain SELECT before createLocksmith()', async (kind) => {
    const fleet = await openFleet(deployment, kind, {}, { prepare: selectByCommand })
    expect(await expectExclusion(deployment, fleet)).toEqual([`${DATABASE} ${KEY}`])
  })

  for (const [way, select] of Object.entries({ 'a plain SELECT': selectByCommand, 'select()': selectByMethod })) {
    test.for(kindsWith('select'))(`$name: ${way} before the first lock, over a database in the options`, async (kind) => {
      const fleet = await openFleet(deployment, kind, kind.has('database') ? { database: 1 } : {})
      for (const application of fleet.applications) {
        // A round trip, so that whatever the locksmith asked at its creation has been answered.
        await application.send('PING')
        await select(application)
      }
      expect(await expectExclusion(deployment, fleet)).toEqual([`${DATABASE} ${KEY}`])
    })
  }

  test.for(kindsWith('select'))('$name: a SELECT after the first listing has no effect', async (kind) => {
    const fleet = await openFleet(deployment, kind)
    for (const locksmith of [fleet.older, fleet.newer]) await locksmith.query()
    for (const application of fleet.applications) await selectByCommand(application)
    expect(await expectExclusion(deployment, fleet)).toEqual([`0 ${KEY}`])
  })

  test.for(kindsWith('keyPrefix'))('$name: a key prefix', async (kind) => {
    // A Cluster applies its prefix itself, and 3.5.3 sends to the client of a node.
    const isApplied = topology !== 'cluster' && !IGNORING_PREFIX.includes(kind.name)
    await (isApplied ? expectAppliedPrefix : expectIgnoredPrefix)(deployment, kind, { keyPrefix: 'shop:' })
  })

  test.for(kindsWith('nodeKeyPrefix'))('$name: a key prefix in the options of the nodes', async (kind) => {
    const isApplied = !IGNORING_PREFIX.includes(kind.name)
    await (isApplied ? expectAppliedPrefix : expectIgnoredPrefix)(deployment, kind, { nodeKeyPrefix: 'shop:' })
  })

  test.for(kindsWith('path'))('$name: a Unix socket', async (kind) => {
    const fleet = await openFleet(deployment, kind, { path: join(deployment.primary.server.dir, SOCKET_FILE) })
    expect(await expectExclusion(deployment, fleet)).toEqual([`0 ${KEY}`])
    expect(await listField('addr')).toEqual([expect.stringContaining(SOCKET_FILE)])
  })

  test.for(kindsWith('tls'))('$name: TLS', async (kind) => {
    const tlsAddresses = await deployment.enableTls()
    const fleet = await openFleet(deployment, kind, { tls: true })
    expect(await expectExclusion(deployment, fleet)).toEqual([`0 ${KEY}`])
    expect(tlsAddresses).toEqual(expect.arrayContaining(await listField('laddr')))
  })

  test.for(kindsWith('username'))('$name: an ACL user', async (kind) => {
    await deployment.addUser(USER.username, USER.password, '+@all', '-@dangerous', '+info', '+cluster', '+role')
    const fleet = await openFleet(deployment, kind, USER)
    expect(await expectExclusion(deployment, fleet)).toEqual([`0 ${KEY}`])
    await eventually(async () => expect(await listField('user')).toEqual([USER.username]))
  })

  /** Makes the default user need a password. Open connections stay logged in. */
  async function requirePassword(): Promise<void> {
    await deployment.command('ACL', 'SETUSER', 'default', 'resetpass', `>${USER.password}`)
    onTestFinished(async () => void (await deployment.command('ACL', 'SETUSER', 'default', 'nopass')))
  }

  test.for(kinds.filter((kind) => !kind.has('username')))('$name: a password', async (kind) => {
    await requirePassword()
    const fleet = await openFleet(deployment, kind, { password: USER.password })
    expect(await expectExclusion(deployment, fleet)).toEqual([`0 ${KEY}`])
  })

  test.for(kindsWith('setPassword'))('$name: a password that the application replaces', async (kind) => {
    // The auth() of redis 3 drops the user name.
    const hasUser = kind.has('username') && kind.name !== 'redis 3'
    await (hasUser ? deployment.addUser(USER.username, USER.password, '+@all') : requirePassword())
    const fleet = await openFleet(deployment, kind, hasUser ? USER : { password: USER.password })
    const announce = () => Promise.all(fleet.applications.map(({ setPassword }) => setPassword('second')))
    await expectRotation(deployment, fleet, hasUser ? USER.username : 'default', announce)
  })

  test.for(kindsWith('credentialsProvider'))('$name: a provider that is asked for credentials', async (kind) => {
    await deployment.addUser(USER.username, USER.password, '+@all')
    const credentials = { ...USER }
    const credentialsProvider = { type: 'async-credentials-provider', credentials: async () => ({ ...credentials }) }
    const fleet = await openFleet(deployment, kind, { credentialsProvider })
    await expectRotation(deployment, fleet, USER.username, () => Object.assign(credentials, { password: 'second' }))
    await eventually(async () => expect(await listField('user')).toEqual([USER.username]))
  })

  test.for(kindsWith('credentialsProvider'))('$name: a provider that streams credentials', async (kind) => {
    await deployment.addUser(USER.username, USER.password, '+@all')
    const credentialsProvider = new StreamingProvider()
    const fleet = await openFleet(deployment, kind, { credentialsProvider })
    await expectRotation(deployment, fleet, USER.username, () => credentialsProvider.rotate('second'))
    await eventually(async () => expect(await listField('user')).toEqual([USER.username]))
  })
})

/** Has private state, like the provider of `@redis/entraid`, so a copy of it does not work. */
class StreamingProvider {
  readonly type = 'streaming-credentials-provider'
  readonly #listeners = new Set<{ onNext(credentials: object): void }>()
  #credentials = USER

  async subscribe(listener: { onNext(credentials: object): void }): Promise<[object, { dispose(): void }]> {
    this.#listeners.add(listener)
    return [this.#credentials, { dispose: () => this.#listeners.delete(listener) }]
  }

  onReAuthenticationError(): void {}

  rotate(password: string): void {
    this.#credentials = { ...USER, password }
    for (const listener of this.#listeners) listener.onNext(this.#credentials)
  }
}
