import { afterEach, expect, test } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'

/** Credentials that rotate while a connection is open, as managed servers require: node-redis' `credentialsProvider`. */

interface Credentials {
  username?: string
  password?: string
}
interface Listener {
  onNext(credentials: Credentials): void
  onError(error: Error): void
}

const redis = useRedis({ password: 'first' })
let locksmith: Locksmith | undefined
afterEach(() => locksmith?.close())

class Provider {
  readonly type = 'streaming-credentials-provider'
  readonly listeners = new Set<Listener>()
  readonly errors: Error[] = []
  constructor(public current: Credentials) {}
  async subscribe(listener: Listener): Promise<[Credentials, { dispose(): void }]> {
    this.listeners.add(listener)
    return [this.current, { dispose: () => this.listeners.delete(listener) }]
  }
  onReAuthenticationError(error: Error): void {
    this.errors.push(error)
  }
}

const listUsers = async () => Array.from((await redis.command('CLIENT', 'LIST')).matchAll(/\buser=(\S+)/g), ([, user]) => user)

test('uses rotated credentials on the open connection and after a reconnect', async () => {
  const provider = new Provider({ password: 'first' })
  locksmith = createLocksmith({ url: `${redis.host}:${redis.port}`, redis: { credentialsProvider: provider } })
  const lock = await locksmith.acquire('k', { ttlMs: 60_000 })
  await redis.command('ACL', 'SETUSER', 'ann', 'reset', 'on', '>second', '~*', '&*', '+@all')
  provider.current = { username: 'ann', password: 'second' }
  for (const listener of provider.listeners) listener.onNext(provider.current)
  await until(async () => (await listUsers()).includes('ann'), { description: 'the connection is authenticated as the new user' })
  expect(provider.listeners.size).toBe(1)
  await redis.command('CLIENT', 'KILL', 'USER', 'ann')
  await lock.extend()
  expect(await listUsers()).toContain('ann')
  expect(provider.errors).toEqual([])
  await locksmith.close()
  await until(() => provider.listeners.size === 0)
})

test('reports failed rotations to the provider with the error names of node-redis', async () => {
  const provider = new Provider({ password: 'first' })
  locksmith = createLocksmith({ url: `${redis.host}:${redis.port}`, redis: { credentialsProvider: provider } })
  await locksmith.using('k', () => {})
  for (const listener of provider.listeners) {
    listener.onNext({ password: 'wrong' })
    listener.onError(new Error('no token'))
  }
  await until(() => provider.errors.length === 2)
  expect(provider.errors.map(({ name }) => name).sort()).toEqual(['CredentialsError', 'UnableToObtainNewCredentialsError'])
  await locksmith.using('k', () => {})
})
