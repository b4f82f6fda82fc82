import { beforeEach, describe, expect, test } from 'vitest'
import { ClientError } from '../../../../../src/store/redis/clients/client.js'
import { SentinelResolver } from '../../../../../src/store/redis/topology/sentinel-resolver.js'
import { FakeClock } from '../../../../../src/testing/fake-clock.js'
import { FakeClient } from '../../../../support/clients/fake-client.js'
import { flushPromises } from '../../../../support/store/fake-store.js'

/** A sentinel whose replies the test controls. */
class FakeSentinel extends FakeClient {
  isDown = false
  otherCount = 2

  async whenOpen(): Promise<void> {
    if (this.isDown) throw new ClientError('CONNECTION', 'connect ECONNREFUSED')
  }

  /** Replies to the two commands of a primary lookup. */
  async replyWith(port: number, epoch: number): Promise<void> {
    await this.take('SENTINEL').reply(['10.0.0.1', String(port)])
    await this.take('SENTINEL').reply([
      'name',
      'm',
      'config-epoch',
      String(epoch),
      'num-slaves',
      '2',
      'num-other-sentinels',
      String(this.otherCount),
    ])
  }
}

let clock: FakeClock
let sentinels: FakeSentinel[]
let resolver: SentinelResolver

beforeEach(() => {
  clock = new FakeClock()
  sentinels = [new FakeSentinel(), new FakeSentinel(), new FakeSentinel()]
  const named = sentinels.map((client, i) => ({ client, label: `s${i}:26379` }))
  const createTarget = (host: string, port: number) => ({ options: {}, label: `${host}:${port}` })
  resolver = new SentinelResolver({ sentinels: named, primaryName: 'm', createTarget }, clock)
})

async function resolvePrimary(...replies: ([port: number, epoch: number] | undefined)[]): Promise<string> {
  const result = resolver.findPrimary().then(
    ({ label: address }) => address,
    (error: Error) => error.message,
  )
  await flushPromises()
  for (const [i, reply] of replies.entries()) if (reply !== undefined) await sentinels[i]?.replyWith(...reply)
  await clock.advance(2_000)
  return result
}

test.each([
  [3, 3, 2, true],
  [3, 3, 1, false],
  [2, 2, 1, true],
  [3, 2, 1, false],
  [3, 1, 1, true],
  [5, 3, 2, true],
])(
  'of %i sentinels, %i are listed and %i reply: the primary is confirmed: %s',
  async (totalCount, listedCount, replyCount, isConfirmed) => {
    const listed = sentinels.slice(0, listedCount).map((client, i) => ({ client, label: `s${i}:26379` }))
    for (const sentinel of sentinels) sentinel.otherCount = totalCount - 1
    resolver = new SentinelResolver({ sentinels: listed, primaryName: 'm', createTarget: () => ({ options: {}, label: 'primary' }) }, clock)
    const startedAtMs = clock.now()
    await resolvePrimary(...Array<[number, number]>(replyCount).fill([1, 0]))
    expect(resolver.evidence).toEqual({ confirmedAtMs: isConfirmed ? startedAtMs : Number.NEGATIVE_INFINITY, requiredReplicaCount: 2 })
  },
)

describe('the primary address', () => {
  test('comes from the sentinel that knows of the latest failover', async () => {
    expect(await resolvePrimary([1, 0], [2, 1], [1, 0])).toBe('10.0.0.1:2')
  })

  test('does not revert when that sentinel is unreachable', async () => {
    expect(await resolvePrimary([1, 0], [2, 1], [1, 0])).toBe('10.0.0.1:2')
    expect(await resolvePrimary([1, 0], undefined, [1, 0])).toBe('10.0.0.1:2')
    expect(await resolvePrimary([1, 2], [2, 1], [1, 2])).toBe('10.0.0.1:1')
  })

  test('reverts to a lower epoch once a majority has been unaware of the failover for ten seconds', async () => {
    expect(await resolvePrimary([1, 5], [1, 5], [1, 5])).toBe('10.0.0.1:1')
    for (let i = 0; i < 5; i++) expect(await resolvePrimary([2, 0], [2, 0], [2, 0])).toBe('10.0.0.1:1')
    for (const sentinel of sentinels.slice(1)) sentinel.isDown = true
    expect(await resolvePrimary([2, 0])).toBe('10.0.0.1:1')
    for (const sentinel of sentinels) sentinel.isDown = false
    expect(await resolvePrimary([2, 0], [2, 0], [2, 0])).toBe('10.0.0.1:2')
    // The ten seconds restart with each failover.
    expect(await resolvePrimary([1, 5], [2, 0], [2, 0])).toBe('10.0.0.1:1')
    expect(await resolvePrimary([2, 0], [2, 0], [2, 0])).toBe('10.0.0.1:1')
  })

  test('may change without a failover if the sentinels were reconfigured', async () => {
    expect(await resolvePrimary([1, 0], [1, 0], [1, 0])).toBe('10.0.0.1:1')
    expect(await resolvePrimary([2, 0], [2, 0], [2, 0])).toBe('10.0.0.1:2')
  })

  test('is accepted from the only reachable sentinel', async () => {
    for (const sentinel of sentinels.slice(1)) sentinel.isDown = true
    expect(await resolvePrimary([1, 0])).toBe('10.0.0.1:1')
  })

  test('resolves soon after two replies or within a second of one, and an unresponsive sentinel is reconnected', async () => {
    const result = resolver.findPrimary()
    let settled = false
    void result.then(() => {
      settled = true
    })
    await flushPromises()
    await sentinels[0]?.replyWith(1, 0)
    await clock.advance(500)
    expect(settled).toBe(false)
    await sentinels[1]?.replyWith(1, 0)
    await clock.advance(100)
    expect(settled).toBe(true)
    await clock.advance(1_000)
    expect(sentinels.map(({ reconnectCount: reconnects }) => reconnects)).toEqual([0, 0, 1])
  })

  test('is unknown if no sentinel reports it, and the error lists the failure of each', async () => {
    for (const sentinel of sentinels.slice(1)) sentinel.isDown = true
    const result = resolver.findPrimary().catch((error: Error) => error.message)
    await flushPromises()
    await sentinels[0]?.take('SENTINEL').reply(null)
    await sentinels[0]?.take('SENTINEL').fail(new ClientError('REPLY', 'ERR No such master with that name', 'ERR'))
    const message = await result
    for (const [i, reason] of ['No such master', 'ECONNREFUSED', 'ECONNREFUSED'].entries()) {
      expect(message).toContain(`s${i}:26379`)
      expect(message).toContain(reason)
    }
  })
})

test('subscribes to every sentinel until close(), including one that was unreachable at first', async () => {
  let notifications = 0
  const late = sentinels[2] as FakeSentinel
  late.subscribeError = new ClientError('CONNECTION', 'away')
  resolver.watchChanges(() => (notifications += 1))
  await flushPromises()
  expect([...(sentinels[0]?.channels.keys() ?? [])].sort()).toEqual(['+promoted-slave', '+switch-master'])
  sentinels[0]?.channels.get('+switch-master')?.message('m 10.0.0.1 1 10.0.0.1 2')
  expect(notifications).toBe(1)
  expect(late.channels.size).toBe(0)
  late.subscribeError = undefined
  for (const watcher of late.watchers) watcher.up()
  await flushPromises()
  expect(late.channels.size).toBe(2)
  await resolver.close()
  expect(sentinels.map(({ watchers, closeCount: closed }) => [watchers.size, closed])).toEqual([
    [0, 1],
    [0, 1],
    [0, 1],
  ])
})
