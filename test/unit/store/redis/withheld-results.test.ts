import { expect, onTestFinished, test } from 'vitest'
import type { RoutingClient } from '../../../../src/store/redis/clients/builtin/cluster.js'
import { RedisStore } from '../../../../src/store/redis/redis-store.js'
import { addCallId } from '../../../support/clients/fake-client.js'
import { flushPromises } from '../../../support/store/fake-store.js'

const CLAIM = { id: 's.1', mode: 'exclusive', permits: 1, limit: 1, ttlMs: 1_000, priority: 0, ticket: 0, queue: true, info: '[]' } as const

/** A Cluster that withholds every result. The node of the names that start with "hung" answers nothing else. */
function setUp(fetchReply: unknown = [6, 'result']) {
  const opcodes: string[] = []
  const client: RoutingClient = {
    library: 'test',
    wake: 'none',
    warnings: [],
    isUp: true,
    isCluster: true,
    connect: () => {},
    reconnect: () => {},
    keepProcessAlive: () => {},
    watch: () => () => {},
    subscribe: async () => async () => {},
    close: async () => {},
    getNodeAddress: (key) => (key.includes('{hung') ? 'hung:1' : 'healthy:1'),
    command: async (args, key) => {
      const opcode = /[A-Z]/.exec(args.at(-2) ?? '')?.[0] ?? ''
      opcodes.push(opcode)
      if (opcode === 'O') return addCallId(args, ['1000', '7 1000000'])
      return key?.includes('{hung') ? new Promise(() => {}) : addCallId(args, ['1000', fetchReply])
    },
  }
  const store = new RedisStore({ client, prefix: 'p:' })
  onTestFinished(() => store.close())
  const read = (name: string) => store.acquire({ ...CLAIM, name, acceptCachedResult: true })
  const fillHungNode = async (): Promise<void> => {
    void Promise.allSettled(Array.from({ length: 40 }, (_, i) => read(`hung${i}`)))
    await flushPromises()
    opcodes.length = 0
  }
  return { store, opcodes, read, fillHungNode }
}

test('a result is stored or forgotten without waiting for other transfers', async () => {
  const { store, opcodes, fillHungNode } = setUp()
  await fillHungNode()

  const text = 'x'.repeat(1_000_000)
  void Promise.allSettled([store.release('hung-a', 's.2', { outcome: { text, keepMs: 1 } }), store.forget('hung-b', text)])
  await flushPromises()
  expect(opcodes).toEqual(['D', 'G'])
})

test('a hung node does not delay the results of another node', async () => {
  const { opcodes, read, fillHungNode } = setUp()
  await fillHungNode()

  const reply = read('job')
  await flushPromises()
  expect(opcodes).toEqual(['O', 'V'])
  expect(await reply).toEqual({ status: 'known', outcome: 'result' })
})

test('if a withheld result is gone, its claim is not repeated, because it may have been cancelled', async () => {
  const { opcodes, read } = setUp('8')
  await expect(read('job')).rejects.toMatchObject({ kind: 'unreachable' })
  expect(opcodes).toEqual(['O', 'V'])
})
