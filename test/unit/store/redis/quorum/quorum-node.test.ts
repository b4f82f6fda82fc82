import { beforeEach, describe, expect, test, vi } from 'vitest'
import { QuorumNode } from '../../../../../src/store/redis/quorum/quorum-node.js'
import { StoreFailure } from '../../../../../src/store/store.js'
import { FakeClock } from '../../../../../src/testing/fake-clock.js'
import { FakeClient } from '../../../../support/clients/fake-client.js'

let clock: FakeClock
let client: FakeClient
let node: QuorumNode

beforeEach(() => {
  clock = new FakeClock()
  client = new FakeClient()
  node = new QuorumNode({ client, label: 'a:1', prefix: 'p:', voterKey: 'p:voter', clock }, async () => {})
})

const timeOut = () => Promise.reject(new StoreFailure('unreachable', 'no response'))

describe('a server that did not reply to a request', () => {
  test('receives one request per second, and the other requests fail immediately', async () => {
    const request = vi.fn(timeOut)
    const expectTimeout = () => expect(node.request(1, request)).rejects.toThrow('no response')
    await expectTimeout()
    await expectTimeout()
    await clock.advance(999)
    await expectTimeout()
    expect(request).toHaveBeenCalledTimes(1)
    await clock.advance(1)
    await Promise.all([expectTimeout(), expectTimeout(), expectTimeout()])
    expect(request).toHaveBeenCalledTimes(2)
  })

  test('receives requests normally again after a reply or a reconnect', async () => {
    const succeed = async () => 'reply'
    await expect(node.request(1, timeOut)).rejects.toThrow('no response')
    await clock.advance(1_000)
    for (let i = 0; i < 3; i++) expect(await node.request(1, succeed)).toBe('reply')
    await expect(node.request(1, timeOut)).rejects.toThrow('no response')
    await client.down()
    await expect(node.request(1, succeed)).rejects.toThrow('connection lost')
    await client.up()
    expect(await node.request(1, succeed)).toBe('reply')
  })
})

test('a server whose quarantine has ended during a quiet period receives all of the next requests', async () => {
  const refuse = () => Promise.reject(new StoreFailure('unreachable', 'NOVOTE for 31000 ms', undefined, 'NOVOTE'))
  await expect(node.request(1, refuse)).rejects.toThrow('NOVOTE until')
  await clock.advance(60_000)
  expect(await Promise.all([1, 2].map((count) => node.request(1, async () => count)))).toEqual([1, 2])
})

test('a server that has finished loading its data receives all requests at once', async () => {
  const refuse = () => Promise.reject(new StoreFailure('unreachable', 'LOADING', undefined, 'LOADING'))
  await expect(node.request(1, refuse)).rejects.toThrow('LOADING')
  expect(node.isFailing).toBe(true)
  expect(await Promise.all([1, 2].map((count) => node.request(1, async () => count)))).toEqual([1, 2])
})
