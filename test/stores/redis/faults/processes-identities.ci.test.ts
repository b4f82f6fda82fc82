import { expect, onTestFinished, test } from 'vitest'
import { NO_HANDOFF } from '../../../support/mode.mjs'
import { useObserver } from '../../../support/observer.js'
import { countConnections, spawnLockWorkers } from '../../../support/processes/contention.js'
import type { LockWorker } from '../../../support/processes/lock-worker.js'
import { type Message, useWorkers, type Worker } from '../../../support/processes/processes.js'
import { useRedis } from '../../../support/servers/redis.js'
import { until } from '../../../support/util/until.js'

/** P7: two locksmiths in one process, one in a worker thread and one in a child process share nothing but the server. */

const ROLES = ['one', 'two', 'thread', 'child'] as const
type Role = (typeof ROLES)[number]

const redis = useRedis()
const observer = useObserver(redis)
const spawnWorker = useWorkers()

class ProcessTree {
  private lastId = 0
  constructor(
    readonly process: Worker,
    readonly childPid: number,
  ) {}

  async request(role: Role, method: string, params: object = {}): Promise<any> {
    const { value, error } = await this.waitForReply(this.send(role, method, params))
    if (error) throw new Error(error)
    return value
  }

  /** Sends a request without waiting for its reply. */
  send(role: Role, method: string, params: object): number {
    this.process.send({ type: 'do', role, id: ++this.lastId, method, params })
    return this.lastId
  }

  waitForReply(id: number): Promise<Message> {
    const { messages } = this.process
    const isReply = (message: Message) => message.type === 'done' && message.id === id
    // The thread and the child process may still be starting.
    return until(() => messages.find(isReply), { description: `the reply to request ${id}`, timeoutMs: 20_000 })
  }
}

/** The thread and the child process are created after the first locksmith has connected and holds a lock. */
async function startProcessTree(ttlMs = 30_000): Promise<ProcessTree> {
  const worker = spawnWorker('identities.mjs', { locksmith: { url: redis.url, ttlMs, ...NO_HANDOFF } })
  await worker.next('ready')
  const first = new ProcessTree(worker, 0)
  await first.request('one', 'acquire', { name: 'of one' })
  worker.send({ type: 'multiply' })
  const { childPid } = await worker.next('multiplied')
  const tree = new ProcessTree(worker, childPid)
  onTestFinished(() => {
    try {
      process.kill(childPid, 'SIGKILL')
    } catch {
      // The child has already exited.
    }
  })
  await Promise.all(ROLES.map((role) => tree.request(role, 'tryAcquire', { name: `of ${role}` })))
  return tree
}

test('each locksmith has its own client id, and is not granted the locks of the others', async () => {
  const tree = await startProcessTree()
  const infos = await Promise.all(ROLES.map(async (role) => (await observer.query(`of ${role}`)).held))
  expect(infos.map((held) => held.length)).toEqual([1, 1, 1, 1])
  expect(new Set(infos.map(([info]) => info?.clientId)).size).toBe(ROLES.length)
  const { pid } = tree.process
  expect(infos.map(([info]) => info?.pid)).toEqual([pid, pid, pid, tree.childPid])
  for (const owner of ROLES) {
    const tokens = await Promise.all(ROLES.map((role) => tree.request(role, 'tryAcquire', { name: `of ${owner}` })))
    expect(tokens, `of ${owner}`).toEqual([null, null, null, null])
  }
})

test('each locksmith is woken for its own claim when all wait for the same name', async () => {
  const tree = await startProcessTree()
  const order: Role[] = ['child', 'two', 'thread', 'one', 'thread', 'two']
  await tree.request('one', 'acquire', { name: 'n' })
  const requestIds: number[] = []
  for (const [i, role] of order.entries()) {
    requestIds.push(tree.send(role, 'acquire', { name: 'n' }))
    await observer.waitForWaiters('n', i + 1)
  }
  let last = await observer.waitUntilHeldBy('n', tree.process.pid)
  let holder: Role = 'one'
  for (const [i, role] of order.entries()) {
    expect(await tree.request(holder, 'release', { name: 'n' })).toEqual({ released: true })
    const { value } = await tree.waitForReply(requestIds[i]!)
    expect(value.fencingToken).toBeGreaterThan(last.fencingToken ?? Number.NaN)
    const [held] = (await observer.query('n')).held
    expect(held?.fencingToken).toBe(value.fencingToken)
    last = held!
    holder = role
  }
  expect(await tree.request(holder, 'release', { name: 'n' })).toEqual({ released: true })
})

test('closing one locksmith does not affect the others', async () => {
  const tree = await startProcessTree()
  await tree.request('one', 'acquire', { name: 'n' })
  const waiting = (['two', 'thread', 'child', 'thread'] as const).map((role) => tree.send(role, 'acquire', { name: 'n' }))
  await observer.waitForWaiters('n', 4)
  await tree.request('two', 'close')
  expect(await tree.waitForReply(waiting[0]!)).toMatchObject({ error: 'LOCK_CLOSED' })
  await observer.waitForWaiters('n', 3)
  expect(await observer.getHolderPids('of two')).toEqual([])
  for (const role of ['one', 'thread', 'child'] as const) expect(await tree.request(role, 'state', { name: `of ${role}` })).toBe('held')
  await tree.request('one', 'close')
  // close() released the lock, and the next waiter holds it.
  expect(await observer.getHolderPids('n')).toHaveLength(1)
  expect(await observer.getHolderPids('of child')).toEqual([tree.childPid])
})

test('a child that outlives its parent keeps its locks, and is woken while it waits', async () => {
  const [other, tree] = await Promise.all([spawnLockWorkers(redis, 1).then(([worker]) => worker as LockWorker), startProcessTree(3_000)])
  const { fencingToken } = await other.acquire({ name: 'n', handle: 'n' })
  for (const [i, role] of (['one', 'thread', 'child'] as const).entries()) {
    tree.send(role, 'acquire', { name: 'n' })
    await observer.waitForWaiters('n', i + 1)
  }
  const before = await countConnections(redis)
  await tree.process.kill()
  // The parent's three locksmiths had one connection each, and the child inherited none of them.
  await until(async () => (await countConnections(redis)) === before - 3, { description: 'the connections of the parent are closed' })
  await other.release('n')
  const granted = await observer.waitUntilHeldBy('n', tree.childPid)
  expect(granted.fencingToken).toBeGreaterThan(fencingToken)
  // The parent's locks expire with their leases. The child's lock is renewed.
  for (const role of ['one', 'two', 'thread']) await observer.waitUntilFree(`of ${role}`)
  await observer.waitUntilRenewed('of child', tree.childPid, 2_400)
})
