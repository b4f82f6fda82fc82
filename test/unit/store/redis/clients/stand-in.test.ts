import { expect, test } from 'vitest'
import { ClientError } from '../../../../../src/store/redis/clients/client.js'
import { Connection } from '../../../../../src/store/redis/clients/common/connection.js'
import { toClientError } from '../../../../../src/store/redis/clients/common/library-errors.js'
import { StandIn } from '../../../../../src/store/redis/clients/common/stand-in.js'
import type { Wire } from '../../../../../src/store/redis/clients/common/wire.js'
import { FakeClock } from '../../../../../src/testing/fake-clock.js'
import { turn } from '../../../../support/store/fake-store.js'

test('exposes the reason while the fallback connection is reconnecting', async () => {
  const clock = new FakeClock()
  let attempts = 0
  const makeWire = () => {
    attempts += 1
    const connect = () => (attempts === 1 ? Promise.resolve() : new Promise<void>(() => {}))
    return { connect, send: async () => 'OK', hold: () => {}, destroy: () => {} } as unknown as Wire
  }
  const fallback = new StandIn({
    theirs: { isUp: true, send: async () => 'OK' },
    explain: toClientError,
    makeOwn: () => new Connection({ describe: 'ours', attemptMs: 5_000, clock, makeWire }),
    listener: { up: () => {}, down: () => {} },
    clock,
  })
  expect(fallback.problem).toBeUndefined()
  fallback.leave('the server says READONLY')
  await turn()
  expect([fallback.isOurs, fallback.isUp, fallback.problem]).toEqual([true, true, undefined])
  fallback.leave('the server says READONLY')
  await clock.advance(1_000)
  expect(fallback.isUp).toBe(false)
  expect(fallback.problem).toEqual(new ClientError('CONNECTION', 'ours: the server says READONLY'))
  fallback.close()
  expect(fallback.problem).toBeUndefined()
})
