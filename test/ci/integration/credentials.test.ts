import { afterEach, expect, test } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'

/** Passwords that are renewed while a connection stands, as hosted servers want them: `credentialsProvider` of node-redis. */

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
  readonly problems: Error[] = []
  constructor(public present: Credentials) {}
  async subscribe(listener: Listener): Promise<[Credentials, { dispose(): void }]> {
    this.listeners.add(listener)
    return [this.present, { dispose: () => this.listeners.delete(listener) }]
  }
  onReAuthenticationError(error: Error): void {
    this.problems.push(error)
  }
}

const users = async () => Array.from((await redis.command('CLIENT', 'LIST')).matchAll(/\buser=(\S+)/g), ([, user]) => user)

test('a renewed password is used on the connection that stands, and after a lost one', async () => {
  const provider = new Provider({ password: 'first' })
  locksmith = createLocksmith({ url: `${redis.host}:${redis.port}`, redis: { credentialsProvider: provider } })
  const lock = await locksmith.acquire('k', { ttlMs: 60_000 })
  await redis.command('ACL', 'SETUSER', 'ann', 'reset', 'on', '>second', '~*', '&*', '+@all')
  provider.present = { username: 'ann', password: 'second' }
  for (const listener of provider.listeners) listener.onNext(provider.present)
  await until(async () => (await users()).includes('ann'), { what: 'the connection is logged in as the other user' })
  expect(provider.listeners.size).toBe(1)
  await redis.command('CLIENT', 'KILL', 'USER', 'ann')
  await lock.extend()
  expect(await users()).toContain('ann')
  expect(provider.problems).toEqual([])
  await locksmith.close()
  await until(() => provider.listeners.size === 0)
})

test('what is wrong with a renewal is told to the provider, in the terms of node-redis', async () => {
  const provider = new Provider({ password: 'first' })
  locksmith = createLocksmith({ url: `${redis.host}:${redis.port}`, redis: { credentialsProvider: provider } })
  await locksmith.using('k', () => {})
  for (const listener of provider.listeners) {
    listener.onNext({ password: 'wrong' })
    listener.onError(new Error('no token'))
  }
  await until(() => provider.problems.length === 2)
  expect(provider.problems.map(({ name }) => name).sort()).toEqual(['CredentialsError', 'UnableToObtainNewCredentialsError'])
  await locksmith.using('k', () => {})
})
