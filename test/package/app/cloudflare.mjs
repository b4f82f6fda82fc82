// A Cloudflare Worker. `/ACTION/NAME` runs an action with a locksmith of the request, or with that of a Durable Object if `?object` is set.

import './cloudflare-clock.mjs'
import { AsyncLocalStorage } from 'node:async_hooks'
import halocksmith, { createLocksmith } from 'halocksmith'
import pg from 'pg'
import postgres from 'postgres'
import postgres3 from 'postgres-3'
import { stepWallClock } from './cloudflare-clock.mjs'

const TTL_MS = 6_000
const STORES = {
  redis: (url) => ({ url }),
  pg: (url) => ({ client: new pg.Pool({ connectionString: url }) }),
  postgres: (url) => ({ client: postgres(url), postgres: { driver: postgres } }),
  'postgres-3': (url) => ({ client: postgres3(url), postgres: { driver: postgres3 } }),
}

const noop = () => {}
const describeError = (error) => `${error.code}: ${error.message}`

function getThrown(fn) {
  try {
    fn()
    return 'no error'
  } catch (error) {
    return describeError(error)
  }
}

const moduleLevelErrors = [createLocksmith, halocksmith].map((create) => getThrown(() => create({ nodes: ['127.0.0.1:1'] })))
/** The running `hold` actions, by lock name. */
const holders = new Map()
/** Frameworks give each request a context, which workerd binds to that request. */
const requestStorage = new AsyncLocalStorage()
let counter = 0

async function until(condition) {
  while (!condition()) await scheduler.wait(10)
}

/** Returns a function for each asynchronous way to reach the store. */
function listCalls(locksmith, lock, multiLock, v2, v2Release) {
  const calls = {
    query: () => locksmith.query(),
    'several names': () => locksmith.acquire(['a', 'b']),
    reentrant: () => locksmith.using('a', { reentrant: true }, noop),
    'locks.request': () => locksmith.locks.request('a', noop),
    'locks.query': () => locksmith.locks.query(),
    v2: () => v2('a'),
    'v2 callback': () => new Promise((resolve, reject) => v2('a', (error) => (error ? reject(error) : resolve()))),
    'v2 release': v2Release,
    'v2.close': v2.close,
    close: () => locksmith.close(),
  }
  for (const method of ['acquire', 'tryAcquire', 'forget', 'forceRelease', 'restore']) calls[method] = () => locksmith[method](lock.name)
  for (const method of ['using', 'tryUsing', 'once', 'tryOnce', 'lead']) calls[method] = () => locksmith[method]('a', noop)
  const { read, write } = locksmith.readWriteLock('a')
  for (const [type, definition] of Object.entries({ mutex: locksmith.mutex('a'), semaphore: locksmith.semaphore('a', 2), read, write })) {
    for (const method of ['acquire', 'tryAcquire']) calls[`${type}.${method}`] = () => definition[method]()
    for (const method of ['using', 'tryUsing']) calls[`${type}.${method}`] = () => definition[method](noop)
  }
  for (const [type, held] of Object.entries({ lock, multiLock })) {
    for (const method of ['extend', 'downgrade', 'release', Symbol.asyncDispose]) calls[`${type}.${String(method)}`] = () => held[method]()
    calls[`${type}.serialize`] = async () => held.serialize()
  }
  return calls
}

/** Waits until `finish` is called or the lock is lost. */
async function holdUntilFinished(lock, calls) {
  const holder = { calls, isFinished: false, sinceMs: performance.now() }
  const { signal } = lock
  holders.set(lock.name, holder)
  await until(() => holder.isFinished || signal.aborted)
  holders.delete(lock.name)
  return signal.aborted ? signal.reason.code : 'kept'
}

const ACTIONS = {
  moduleLevel: () => moduleLevelErrors,
  sqlite: () => getThrown(() => createLocksmith({ url: 'file:.locks' })),
  thread: (_locksmith, _name, env) => getThrown(() => createLocksmith({ url: env.URL, renewInThread: true })),
  withoutDriver: (_locksmith, _name, env) => getThrown(() => createLocksmith({ client: postgres(env.URL) })),
  increment: (locksmith, name) =>
    locksmith.using(name, async () => {
      const before = counter
      await scheduler.wait(10)
      counter = before + 1
      return counter
    }),
  once: (locksmith, name) => locksmith.once(name, { keepMs: 60_000 }, () => crypto.randomUUID()),
  isFree: async (locksmith, name) => (await locksmith.tryUsing(name, noop)).ran,
  forceRelease: (locksmith, name) => locksmith.forceRelease(name),
  serialize: async (locksmith, name) => (await locksmith.acquire(name)).serialize(),
  restore: async (locksmith, serialized) => (await locksmith.restore(serialized)).release(),
  hold: (locksmith, name) => locksmith.using(name, { ttlMs: TTL_MS }, (lock) => holdUntilFinished(lock)).catch(({ code }) => code),
  whenHeld: (_locksmith, name) => until(() => holders.has(name)),
  outlastLease: (_locksmith, name) => until(() => performance.now() - holders.get(name).sinceMs > 1.5 * TTL_MS),
  finish(_locksmith, name) {
    holders.get(name).isFinished = true
  },
  stepClock(locksmith, name) {
    stepWallClock(200)
    return locksmith.using(name, noop)
  },
  /** Like `hold`, but exposes its objects to `borrow`. Resolves to whether it could still release its locks afterwards. */
  async lend(locksmith, name, env) {
    const v2 = halocksmith({ nodes: [env.URL] })
    const locks = [await locksmith.acquire(name), await locksmith.acquire([`${name}:1`, `${name}:2`])]
    await holdUntilFinished(locks[0], listCalls(locksmith, ...locks, v2, await v2(`${name}:v2`)))
    await v2.close()
    return Promise.all(locks.map((lock) => lock.release()))
  },
  async borrow(_locksmith, name) {
    const results = {}
    for (const [label, call] of Object.entries(holders.get(name).calls)) results[label] = await call().then(() => 'no error', describeError)
    return results
  },
}

async function respond(request, locksmith, env) {
  const [, action, name] = new URL(request.url).pathname.split('/').map(decodeURIComponent)
  return Response.json((await requestStorage.run(request, () => ACTIONS[action](locksmith, name, env))) ?? null)
}

export class Locks {
  constructor(_ctx, env) {
    this.env = env
    this.locksmith = createLocksmith(STORES[env.STORE](env.URL))
  }

  fetch(request) {
    return respond(request, this.locksmith, this.env)
  }
}

export default {
  async fetch(request, env) {
    const object = new URL(request.url).searchParams.get('object')
    if (object !== null) return env.OBJECTS.getByName(object).fetch(request)
    const options = STORES[env.STORE](env.URL)
    try {
      await using locksmith = createLocksmith(options)
      return await respond(request, locksmith, env)
    } finally {
      await options.client?.end()
    }
  },
}
