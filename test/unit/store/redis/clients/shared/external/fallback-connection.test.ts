import { expect, test } from 'vitest'
import { ClientError } from '../../../../../../../src/store/redis/clients/client.js'
import { RedisConnection } from '../../../../../../../src/store/redis/clients/shared/connection/redis-connection.js'
import type { Transport } from '../../../../../../../src/store/redis/clients/shared/connection/transport.js'
import { FallbackConnection } from '../../../../../../../src/store/redis/clients/shared/external/fallback-connection.js'
import { toClientError } from '../../../../../../../src/store/redis/clients/shared/library-errors.js'
import { FakeClock } from '../../../../../../../src/testing/fake-clock.js'
import { flushPromises } from '../../../../../../support/store/fake-store.js'

test('exposes the reason while the fallback connection is reconnecting', async () => {
  const clock = new FakeClock()
  let attempts = 0
  const createTransport = () => {
    attempts += 1
    const connect = () => (attempts === 1 ? Promise.resolve() : new Promise<void>(() => {}))
    return { connect, send: async () => 'OK', keepProcessAlive: () => {}, destroy: () => {} } as unknown as Transport
  }
  const fallback = new FallbackConnection({
    external: { isUp: true, send: async () => 'OK' },
    translateError: toClientError,
    createConnection: () => new RedisConnection({ label: 'ours', connectTimeoutMs: 5_000, clock, createTransport }),
    listener: { up: () => {}, down: () => {} },
    clock,
  })
  expect(fallback.lastError).toBeUndefined()
  fallback.onDemoted('the server says READONLY')
  await flushPromises()
  expect([fallback.isActive, fallback.isUp, fallback.lastError]).toEqual([true, true, undefined])
  fallback.onDemoted('the server says READONLY')
  await clock.advance(1_000)
  expect(fallback.isUp).toBe(false)
  expect(fallback.lastError).toEqual(new ClientError('CONNECTION', 'ours: the server says READONLY'))
  fallback.close()
  expect(fallback.lastError).toBeUndefined()
})
