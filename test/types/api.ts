// Checks the public API name by name. Removing a name or changing its type would break applications.
import { createServer, type Server } from 'node:http'
import type {
  AcquireOptions,
  HalocksmithOptions,
  HeldLock,
  LockCallback,
  LockFunction,
  LockInfo,
  LockStore,
  Locksmith,
  LocksmithOptions,
  Mutex,
  NodeAddress,
  ReadWriteLock,
  Release,
  Semaphore,
} from 'halocksmith'
import halocksmith, {
  createLocksmith,
  HALocksmith,
  type LockClosedError,
  type LockConflictError,
  type LockLostError,
  type LockOptionError,
  type LockTimeoutError,
  type LockUnavailableError,
} from 'halocksmith'
import { createDashboard, type DashboardHandler, type DashboardOptions } from 'halocksmith/dashboard'
import { type Fence, type FencedReply, fence } from 'halocksmith/fence'
import { FakeClock, TestStore } from 'halocksmith/testing'

type IsSameType<A, B> = [A, B] extends [B, A] ? true : false
function expectSameType<A, B>(_equal: IsSameType<A, B>): void {}

const nodes: readonly NodeAddress[] = ['a', 'a:1', 1, { host: 'a', port: 1 }]
export const locksmithOptions: Required<Omit<LocksmithOptions, 'store'>> = {
  url: '',
  nodes,
  sentinels: nodes,
  sentinelName: 'mymaster',
  failover: 'promote',
  failoverAfterMs: 1,
  client: {},
  prefix: '',
  allowUnusualNames: false,
  ttlMs: 1,
  waitMs: Number.POSITIVE_INFINITY,
  redis: {},
  postgres: { table: 'app.locks', create: false, listenUrl: '', driver: undefined },
  mysql: { table: 'app.locks' },
  mongodb: { collection: 'locks' },
  minReplicas: 0,
  name: '',
  handOverLimit: 16,
  handOverMs: 50,
  graceMs: 30_000,
  detectDeadlocks: false,
  onWarning: ({ code, message }) => `${code}: ${message}`,
  renewInThread: true,
  batchLimit: 128,
  protocol: 'setnx',
  pollMs: 1_000,
}
expectSameType<LocksmithOptions['store'], LockStore | undefined>(true)

interface Connection {
  password?: string
}
declare const [plainObject, typedConnection, record]: [object, Connection, Record<string, unknown>]
export const connections: LocksmithOptions['redis'][] = [plainObject, typedConnection, record, { password: '' }]
// @ts-expect-error the client must be connected first, so a promise is not accepted
export const connecting: LocksmithOptions['redis'] = Promise.resolve(plainObject)
// @ts-expect-error a URL belongs in the `url` option
export const address: () => unknown = () => createLocksmith('redis://localhost')

export const acquireOptions: Required<AcquireOptions> = {
  ttlMs: 1,
  waitMs: 1,
  signal: AbortSignal.timeout(1),
  priority: 0,
  autoExtend: true,
  maxHoldMs: 1,
  minHoldMs: 1,
  minReplicas: 0,
  throwIfLost: true,
  reentrant: true,
  metadata: { who: 'me' },
  owner: 'run-42',
  idempotent: true,
}
export const compatOptions: HalocksmithOptions = {
  nodes,
  sentinels: nodes,
  sentinelName: '',
  failover: 'none',
  failoverAfterMs: 1,
  prefix: '',
  timeout: 1,
  retries: 1,
  retryTimeout: 1,
  protocol: 'setnx',
  redisClient: {},
  any: 1,
}
expectSameType<HalocksmithOptions['store'], LockStore | undefined>(true)
export async function testStore(): Promise<Locksmith> {
  const clock = new FakeClock()
  const store = new TestStore({ clock })
  await store.loseLock('a')
  await store.disconnect()
  await clock.advance(1_000)
  await store.reconnect()
  return createLocksmith({ store })
}
export const callback: LockCallback = (err, release) => {
  if (err) return
  expectSameType<typeof release, Release>(true)
  release()
}
export const accepted: LockFunction[] = [halocksmith(nodes), new HALocksmith(nodes).lock, halocksmith({ nodes, sentinels: nodes })]
export const frozen: LocksmithOptions = Object.freeze({ nodes: Object.freeze(['a:1', 'b:1'] as const) })

/** Every common way of declaring a callback is accepted. */
export function callbacks(lock: LockFunction, typedCallback: LockCallback): void {
  lock('k', (err, release) => {
    if (err) return
    release()
  })
  lock('k', (err: Error | null, release?: Release) => release?.().catch(() => err))
  lock('k', (err: Error | null, release: Release) => err ?? release())
  lock('k', (err: any, release: any) => err ?? release())
  lock('k', (err?: Error | null, release?: () => void) => err ?? release?.())
  lock('k', (err) => console.log(err?.message))
  lock(typedCallback)
}

export async function locksmithMembers(locksmith: Locksmith): Promise<void> {
  expectSameType<Parameters<typeof createLocksmith>[0], LocksmithOptions | undefined>(true)
  const held: HeldLock = await locksmith.acquire('a', acquireOptions)
  const tried: HeldLock | null = await locksmith.tryAcquire(['a', 'b'])
  const used: string = await locksmith.using('a', acquireOptions, (lock) => lock.name)
  const mutex: Mutex = locksmith.mutex('a', { ttlMs: 1 })
  const semaphore: Semaphore = locksmith.semaphore('a', 3)
  const readWrite: ReadWriteLock = locksmith.readWriteLock('a')
  const names: readonly string[] = ['a', 'b']
  const several: HeldLock[] = [await locksmith.acquire(names), await locksmith.using(names, (lock) => lock)]
  console.log(several, await locksmith.tryAcquire(names), await locksmith.tryUsing(names, () => 1))
  const snapshot: { held: LockInfo[]; pending: LockInfo[] } = await locksmith.query({ name: 'a', prefix: 'b' })
  const removed: number = await locksmith.forceRelease('a')
  const restored: HeldLock = await locksmith.restore(held.serialize())
  await locksmith.close()
  await locksmith[Symbol.asyncDispose]()
  console.log(tried, used, mutex, semaphore, readWrite, snapshot, removed, restored)
}

export async function recipes(mutex: Mutex, semaphore: Semaphore, readWrite: ReadWriteLock): Promise<void> {
  for (const definition of [mutex, readWrite.read, readWrite.write]) {
    const held: HeldLock = await definition.acquire({ waitMs: 1 })
    const tried: HeldLock | null = await definition.tryAcquire()
    const used: number = await definition.using((lock) => lock.fencingToken)
    console.log(held, tried, used)
  }
  const permits: HeldLock = await semaphore.acquire({ permits: 2 })
  const tried: HeldLock | null = await semaphore.tryAcquire({ permits: 2 })
  const used: boolean = await semaphore.using(() => true)
  console.log(permits, tried, used)
}

export async function heldLock(held: HeldLock): Promise<void> {
  expectSameType<HeldLock['state'], 'held' | 'unknown' | 'lost' | 'released'>(true)
  expectSameType<HeldLock['names'], readonly string[]>(true)
  expectSameType<HeldLock['signal'], AbortSignal>(true)
  const numbers: number[] = [held.fencingToken, held.remainingMs]
  held.assertHeld()
  await held.extend()
  await held.extend(1000)
  const { released, reason } = await held.release()
  expectSameType<typeof released, boolean>(true)
  expectSameType<typeof reason, 'lost' | 'already released' | undefined>(true)
  await held[Symbol.asyncDispose]()
  console.log(held.name, numbers)
  // @ts-expect-error the properties of a held lock are read-only
  held.fencingToken = 1
}

export async function fenced(held: HeldLock, client: unknown): Promise<void> {
  const fenced: Fence = fence(held, client)
  const written: boolean[] = [await fenced.raise('a'), await fenced.set('a', '1'), await fenced.hSet('a', 'b', 'c'), await fenced.del('a')]
  const result: FencedReply = await fence(held.fencingToken, client).eval('return 1', ['a'], ['b'])
  expectSameType<typeof result, { applied: true; reply: unknown } | { applied: false }>(true)
  console.log(written, result.applied && result.reply)
}

export function dashboards(locksmith: Locksmith): Server {
  const options: Required<DashboardOptions> = { allowRelease: true, token: '', hosts: ['a'] }
  const handler: DashboardHandler = createDashboard(locksmith, options)
  return createServer(handler)
}

export function errors(
  error: LockTimeoutError | LockUnavailableError | LockLostError | LockConflictError | LockClosedError | LockOptionError,
): string {
  expectSameType<typeof error.code, 'LOCK_TIMEOUT' | 'LOCK_UNAVAILABLE' | 'LOCK_LOST' | 'LOCK_CONFLICT' | 'LOCK_CLOSED' | 'LOCK_OPTION'>(
    true,
  )
  expectSameType<typeof error.key, string | undefined>(true)
  // `code` discriminates the error classes.
  if (error.code === 'LOCK_OPTION') return error.option
  return String(error.cause)
}

export function lockInfo(info: LockInfo): void {
  expectSameType<LockInfo['mode'], 'exclusive' | 'shared'>(true)
  expectSameType<LockInfo['limit'], number | null>(true)
  const strings: string[] = [info.name, info.clientId, info.label ?? '', info.host ?? '', info.metadata?.who ?? '']
  const numbers: (number | undefined)[] = [info.permits, info.pid, info.fencingToken, info.heldMs, info.expiresInMs]
  const waiting: (number | undefined)[] = [info.waitingMs, info.position, info.priority]
  console.log(strings, numbers, waiting)
}
