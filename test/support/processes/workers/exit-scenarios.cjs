// @ts-check
/**
 * Runs the scenario that SCENARIO selects, and exits when nothing keeps the event loop alive. It does not listen for messages, because a
 * listener would keep the process alive.
 */
const threads = require('node:worker_threads')
const halocksmith = require('halocksmith')

const { REDIS_URL: url = '', SCENARIO: scenario = '' } = process.env
const { createLocksmith } = halocksmith
const report = (/** @type {string} */ type, /** @type {object} */ fields = {}) => process.send?.({ type, atMs: Date.now(), ...fields })

process.on('exit', () => report('exit'))

/** @param {string} library the dependency's name in package.json */
async function connect(library) {
  const port = Number(new URL(url).port)
  if (library === '@valkey/valkey-glide') {
    return require(library).GlideClient.createClient({ addresses: [{ host: '127.0.0.1', port }] })
  }
  if (library.startsWith('io')) return new (require(library).Redis)(port, '127.0.0.1')
  if (library === 'redis-3') return require(library).createClient(port, '127.0.0.1')
  return require(library).createClient({ url }).connect()
}

/** @type {Record<string, () => Promise<unknown>>} */
const scenarios = {
  async holds() {
    await createLocksmith({ url }).acquire('k', { ttlMs: 60_000 })
    report('ready')
  },
  async 'holds several, with a short lease'() {
    const locksmith = createLocksmith({ url })
    await locksmith.acquire(['k', 'l'], { ttlMs: 2_000 })
    await locksmith.semaphore('s', 5).acquire({ ttlMs: 2_000 })
    report('ready')
  },
  async 'waits for a busy lock'() {
    const locksmith = createLocksmith({ url })
    locksmith.acquire('taken').then((lock) => report('granted', { token: lock.fencingToken }))
    await waitUntilQueued(locksmith)
    report('ready')
  },
  async 'waits through the callback API'() {
    const lock = halocksmith(url.replace('redis://', ''))
    lock('taken', (/** @type {Error | null} */ error) => report('granted', { error }))
    await waitUntilQueued(lock.locksmith)
    report('ready')
  },
  async 'waits in a worker thread'() {
    if (threads.isMainThread) return void new threads.Worker(__filename, { env: process.env }).on('message', (message) => report(message))
    const locksmith = createLocksmith({ url })
    locksmith.acquire('taken').then(() => threads.parentPort?.postMessage('granted'))
    await waitUntilQueued(locksmith)
    threads.parentPort?.postMessage('ready')
  },
  async 'waits for a server that is not there'() {
    createLocksmith({ url })
      .acquire('k', { waitMs: 500 })
      .catch((error) => report('rejected', { code: error.code }))
    report('ready')
  },
  async 'holds through the callback API'() {
    halocksmith(url.replace('redis://', ''))('k', () => report('ready'))
  },
  async 'holds on nodes that it follows'() {
    const locksmith = createLocksmith(JSON.parse(process.env.LOCKSMITH ?? '{}'))
    await locksmith.acquire('k', { ttlMs: 60_000 })
    await locksmith.query()
    report('ready')
  },
  async 'releases and exits'() {
    const { REDIS_CLIENT: client, LOCKSMITH: options, WHEN: when } = process.env
    const connected = client === undefined ? undefined : await connect(client)
    const locksmith = createLocksmith(connected === undefined ? JSON.parse(options ?? '{}') : { client: connected })
    const lock = await locksmith.acquire('k', JSON.parse(process.env.LOCK ?? '{ "ttlMs": 60000 }'))
    // Run in a separate turn of the event loop, as an application would.
    setTimeout(async () => {
      // Kill the process on exit, so that a client library's native threads get no extra time.
      process.on('exit', () => process.kill(process.pid, 'SIGKILL'))
      if (when === 'after a command of its own') void connected.get('x')
      void lock.release()
      if (when === 'at once' || when === 'after a command of its own') process.exit()
      else if (when === 'in the same turn') await null
      else await new Promise((resolve) => setImmediate(resolve))
      process.exit()
    }, 10)
  },
  async 'has only made one'() {
    createLocksmith({ url })
    halocksmith(url.replace('redis://', ''))
    report('ready')
  },
  async 'acquires and releases'() {
    const lock = await createLocksmith({ url }).acquire('k')
    report('ready', { outcome: await lock.release() })
  },
  async 'uses everything once'() {
    const locksmith = createLocksmith({ url })
    const results = [
      await locksmith.using('k', () => 'used'),
      await locksmith.tryAcquire('taken'),
      await locksmith.acquire('taken', { waitMs: 0 }).catch((error) => error.code),
      (await locksmith.query({ name: 'taken' })).held.length,
      await locksmith.forceRelease('nobody'),
      await locksmith.semaphore('s', 2).using({ permits: 2 }, () => 'used'),
    ]
    await locksmith.close()
    report('ready', { results })
  },
  async 'restores and closes'() {
    const locksmith = createLocksmith(JSON.parse(process.env.LOCKSMITH ?? '{}'))
    await locksmith.restore({ name: 'cart', owner: 'run-1' })
    await locksmith.close()
    report('closed')
  },
  async 'locks through the callback API'() {
    halocksmith(url.replace('redis://', ''))('k', (/** @type {Error | null} */ error, /** @type {any} */ release) => {
      release((/** @type {Error | null} */ releaseError) => report('ready', { error, releaseError }))
    })
  },
}

/** @param {import('halocksmith').Locksmith} locksmith */
async function waitUntilQueued(locksmith) {
  while ((await locksmith.query({ name: 'taken' })).pending.length === 0) await new Promise((resolve) => setTimeout(resolve, 5))
}

scenarios[scenario]?.()
