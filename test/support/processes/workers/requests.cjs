// @ts-check
/**
 * A server that keeps what it knows of a request in an AsyncLocalStorage, and loads the library in the first one. Run with --expose-gc; CLIENT says which
 * client it makes. Tells what was heard in whose context, and which requests are still in memory when all have ended.
 */
const hooks = require('node:async_hooks')
const channels = require('node:diagnostics_channel')

const { REDIS_URL: url = '', CLIENT: kind = '' } = process.env
const request = new hooks.AsyncLocalStorage()
/** @type {Map<string, WeakRef<object>>} */
const requests = new Map()
/** @type {string[]} */
const heard = []

const EVENTS = ['waiting', 'granted', 'released', 'unknown', 'held', 'lost', 'warning']
for (const event of EVENTS) {
  channels.subscribe(`halocksmith:${event}`, (message) => {
    const { name } = /** @type {{ name: string }} */ (message)
    heard.push(`${event} ${name} in ${request.getStore()?.name ?? 'none'}`)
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
const pause = (/** @type {number} */ ms) => new Promise((resolve) => setTimeout(resolve, ms))

/** @param {import('halocksmith').HeldLock} lock */
async function releaseWhenAwaited(lock) {
  const before = heard.length
  while (!heard.slice(before).some((line) => line.startsWith(`waiting ${lock.name} `))) await pause(5)
  await lock.release()
}

async function main() {
  // Node makes this stream at its first use, and it keeps the context of that: it is none of the library's.
  process.stderr.write('')
  const options = await CLIENTS[kind]?.()
  /** @type {import('halocksmith').Locksmith} */
  let locksmith = /** @type {any} */ (undefined)
  await serve('first', (name) => {
    locksmith = require('halocksmith').createLocksmith(options)
    return locksmith.using(name, () => {})
  })
  const elsewhere = require('halocksmith').createLocksmith(options)
  // Renewed, with a timer that another request's lock set.
  await serve('long', (name) => locksmith.using(name, { ttlMs: 3_000 }, () => pause(1_200)))
  // Handed on inside the process, and pushed from another.
  for (const holder of [locksmith, elsewhere]) {
    const lock = await holder.acquire('b')
    void releaseWhenAwaited(lock)
    await serve('b', (name) => locksmith.using(name, async () => heard.push(`section in ${request.getStore()?.name}`)))
  }
  // Kept where it leads to itself, and forgotten.
  await serve('forgotten', async (name) =>
    Object.assign(request.getStore() ?? {}, { lock: await locksmith.acquire(name, { ttlMs: 3_000 }) }),
  )
  const kept = () => Array.from(requests).flatMap(([name, ref]) => (ref.deref() ? [name] : []))
  for (let left = 50; left > 0 && (kept().length > 0 || !heard.some((line) => line.startsWith('warning forgotten'))); left--) {
    await pause(200)
    globalThis.gc?.()
  }
  process.send?.({ type: 'done', heard, kept: kept() })
  process.exit()
}

void main()
