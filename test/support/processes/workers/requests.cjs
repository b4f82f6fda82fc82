// @ts-check
/**
 * A server that keeps request state in an AsyncLocalStorage and loads the library during the first request. Run with --expose-gc; CLIENT
 * selects the client. Reports the context in which each event was received, and which requests are still in memory after all have ended.
 */
const hooks = require('node:async_hooks')
const channels = require('node:diagnostics_channel')

const { REDIS_URL: url = '', CLIENT: kind = '' } = process.env
const request = new hooks.AsyncLocalStorage()
/** @type {Map<string, WeakRef<object>>} */
const requests = new Map()
/** @type {string[]} */
const received = []

const EVENTS = ['waiting', 'granted', 'released', 'unknown', 'held', 'lost', 'dropped', 'warning']
for (const event of EVENTS) {
  channels.subscribe(`halocksmith:${event}`, (message) => {
    const { name } = /** @type {{ name: string }} */ (message)
    received.push(`${event} ${name} in ${request.getStore()?.name ?? 'none'}`)
  })
}

/** @param {string} name @param {(name: string) => Promise<unknown>} work */
function serve(name, work) {
  return request.run({ name }, () => {
    requests.set(name, new WeakRef(/** @type {object} */ (request.getStore())))
    return work(name)
  })
}

/** @type {Record<string, () => Promise<object>>} */
const CLIENTS = {
  'own connection': async () => ({ url }),
  'node-redis': async () => ({ client: await require('redis-6').createClient({ url, RESP: 3 }).connect() }),
  ioredis: async () => ({ client: new (require('ioredis-6').Redis)(url) }),
}
const sleep = (/** @type {number} */ ms) => new Promise((resolve) => setTimeout(resolve, ms))

/** @param {import('halocksmith').HeldLock} lock */
async function releaseWhenAwaited(lock) {
  const before = received.length
  while (!received.slice(before).some((line) => line.startsWith(`waiting ${lock.name} `))) await sleep(5)
  await lock.release()
}

async function main() {
  // Node.js creates this stream lazily and retains the context of its first use, which must not count as a leak in the library.
  process.stderr.write('')
  const options = await CLIENTS[kind]?.()
  /** @type {import('halocksmith').Locksmith} */
  let locksmith = /** @type {any} */ (undefined)
  await serve('first', (name) => {
    locksmith = require('halocksmith').createLocksmith(options)
    return locksmith.using(name, () => {})
  })
  const otherLocksmith = require('halocksmith').createLocksmith(options)
  // This lock is renewed by a timer that another request's lock set.
  await serve('long', (name) => locksmith.using(name, { ttlMs: 3_000 }, () => sleep(1_200)))
  // First a local handoff, then a grant notification after another locksmith's release.
  for (const holder of [locksmith, otherLocksmith]) {
    const lock = await holder.acquire('b')
    void releaseWhenAwaited(lock)
    await serve('b', (name) => locksmith.using(name, async () => received.push(`section in ${request.getStore()?.name}`)))
  }
  // The lock of an owner is stored in its own request context, which forms a reference cycle, and is never released.
  await serve('forgotten', async (name) =>
    Object.assign(request.getStore() ?? {}, { lock: await locksmith.acquire(name, { owner: 'run', ttlMs: 60_000 }) }),
  )
  const retained = () => Array.from(requests).flatMap(([name, ref]) => (ref.deref() ? [name] : []))
  for (
    let attemptsLeft = 50;
    attemptsLeft > 0 && (retained().length > 0 || !received.some((line) => line.startsWith('dropped forgotten')));
    attemptsLeft--
  ) {
    await sleep(200)
    globalThis.gc?.()
  }
  process.send?.({ type: 'done', heard: received, kept: retained() })
  process.exit()
}

void main()
