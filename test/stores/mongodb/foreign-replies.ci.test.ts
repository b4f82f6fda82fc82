/** The driver takes the next message on a connection as the reply, so an unread one makes it return the replies to other commands. */

import { cpSync, mkdirSync, symlinkSync } from 'node:fs'
import { createRequire } from 'node:module'
import type { Socket } from 'node:net'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import fc from 'fast-check'
import { type Document, MongoClient, type MongoClientOptions } from 'mongodb'
import { beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { guard } from '../../../src/fence/index.js'
import { type createLocksmith, type HeldLock, isLockError, type Locksmith, type LockWarning } from '../../../src/index.js'
import { createTempDir } from '../../support/file/temp-dir.js'
import { installPinned } from '../../support/install.js'
import { getRejection, useLocksmiths } from '../../support/locksmiths.js'
import { type Exchange, forward, MongodbProxy, toMessage } from '../../support/servers/mongodb-proxy.js'
import { type MongodbServer, SETUP_TIMEOUT_MS, useMongoClient, useRecordServer } from '../../support/servers/record-servers.js'
import { fuzzParams } from '../../support/util/fuzz.js'
import { Random } from '../../support/util/random.mjs'
import { until } from '../../support/util/until.js'

vi.setConfig({ testTimeout: 180_000 })

const LONG = { ttlMs: 600_000 }
const KEEP = { keepMs: 600_000 }

const target = useRecordServer<MongodbServer>('mongodb-replica-set')
const getDirectClient = useMongoClient(target)
const create = useLocksmiths(() => ({ client: getDirectClient() }))

const isWrite = (command: Document) => command.update === 'halocksmith' && command.txnNumber === undefined
const isProbe = (command: Document) => command.update === 'halocksmith' && command.txnNumber !== undefined
const isRead = (command: Document) => (command.aggregate ?? command.find) === 'halocksmith'

/** An application that shares its client with a locksmith, behind a proxy. */
async function startApplication(options: MongoClientOptions = {}, Client = MongoClient) {
  const proxy = await MongodbProxy.start(target.server.port)
  const client = new Client(proxy.url, options)
  onTestFinished(() => client.close())
  const warnings: LockWarning[] = []
  const locksmith = create({ client, onWarning: (warning) => warnings.push(warning) })
  const getForeignWarnings = () => warnings.filter(({ code }) => code === 'FOREIGN_REPLY')
  return { proxy, client, locksmith, getForeignWarnings }
}

/** Resolves to undefined if the operation fails with an error of halocksmith. */
function unlessFailed<T>(operation: Promise<T>): Promise<T | undefined> {
  return operation.catch((error) => (isLockError(error) ? undefined : Promise.reject(error)))
}

// Real encryption needs a library of MongoDB Enterprise, and DocumentDB runs only at Amazon, so the proxy rejects `$facet` in their place.
describe.each([
  { title: 'a client with automatic encryption', options: { autoEncryption: {} }, code: 31_011 },
  { title: 'a compatible server without $facet', options: {}, code: 304 },
])('$title', ({ options, code }) => {
  /** @param onOtherReply handles the commands without `$facet` */
  async function startWithoutFacet(onOtherReply: (exchange: Exchange) => void = forward) {
    const application = await startApplication()
    Object.assign(application.client.options, options)
    const rejection = toMessage({ ok: 0, code, errmsg: 'this stage is not supported' })
    application.proxy.onReply = (exchange) =>
      JSON.stringify(exchange.command).includes('$facet') ? exchange.send(rejection) : onOtherReply(exchange)
    return application
  }

  test('locks, lists and shares results', async () => {
    const { locksmith, getForeignWarnings } = await startWithoutFacet()
    await create().acquire('busy', LONG)
    await create().once('job', KEEP, () => 'first')

    expect(await locksmith.tryAcquire('busy')).toBeNull()
    expect(await locksmith.tryAcquire('free')).not.toBeNull()
    expect(await locksmith.once('job', KEEP, () => 'second')).toBe('first')
    expect((await locksmith.query()).held.map(({ name }) => name)).toEqual(['busy', 'free'])
    expect(getForeignWarnings()).toEqual([])
  })

  test('does not accept the documents of an earlier read', async () => {
    const { proxy, locksmith, getForeignWarnings } = await startWithoutFacet()
    const lock = await create().acquire('k', LONG)
    // The first read shows that the server lacks the stage.
    await locksmith.query({ name: 'k' })
    const earlierReply = await proxy.record(isRead, () => locksmith.query({ name: 'k' }))
    await locksmith.acquire('other')
    await lock.release()

    proxy.replaceNext(isRead, earlierReply)
    expect((await locksmith.query({ name: 'k' })).held).toEqual([])
    expect(getForeignWarnings()).toHaveLength(1)
  })

  test.each(['halocksmith', 'missing'])(
    'does not start a lease at the time of an earlier hello, in the collection %s',
    async (collection) => {
      const hello = await getDirectClient().db().command({ hello: 1 })
      const message = toMessage({ ...hello, localTime: new Date(hello.localTime.getTime() - 2 * LONG.ttlMs) })
      const { client } = await startWithoutFacet((exchange) => exchange.send(exchange.command.hello ? message : exchange.reply))

      await create({ client, mongodb: { collection } }).acquire('stale time', LONG)
      expect(await create({ mongodb: { collection } }).tryAcquire('stale time')).toBeNull()
    },
  )

  test('locks if the server does not allow $collStats', async () => {
    const denial = toMessage({ ok: 0, code: 13, errmsg: 'not authorized' })
    const { locksmith } = await startWithoutFacet((exchange) => exchange.send(exchange.command.aggregate ? denial : exchange.reply))
    expect(await locksmith.tryAcquire('no statistics')).not.toBeNull()
  })
})

describe('one foreign reply', () => {
  test('that rejects a stage does not end the use of $facet', async () => {
    const { proxy, locksmith } = await startApplication()
    proxy.replaceNext(isRead, toMessage({ ok: 0, code: 304, errmsg: 'this stage is not supported' }))
    await locksmith.query({ name: 'k' })

    const reply = await proxy.record(
      (command) => isRead(command) && 'pipeline' in command,
      () => locksmith.query({ name: 'k' }),
    )
    expect(reply).toBeDefined()
  })

  test('does not grant a busy lock, and causes one warning with the remedy', async () => {
    const { proxy, locksmith, getForeignWarnings } = await startApplication()
    const granted = await proxy.record(isWrite, () => locksmith.acquire('free'))
    expect(getForeignWarnings()).toEqual([])

    for (const [index, message] of [granted, toMessage({ ok: 1, n: 1, nModified: 1 })].entries()) {
      await create().acquire(`busy ${index}`, LONG)
      // A recent sample of the clock lets the request write without reading.
      await locksmith.query({ name: 'free' })
      proxy.replaceNext(isWrite, message)
      expect(await locksmith.tryAcquire(`busy ${index}`)).toBeNull()
    }
    proxy.replaceNext(isRead, granted)
    await locksmith.query({ name: 'free' })
    expect(getForeignWarnings()).toEqual([
      { code: 'FOREIGN_REPLY', message: expect.stringMatching(/mongodb driver.*new MongoClient.*7\.8/) },
    ])
  })

  test.each<[string, Document]>([
    ['no match', { ok: 1, n: 0, nModified: 0 }],
    ['a duplicate key', { ok: 1, n: 0, writeErrors: [{ index: 0, code: 11_000, errmsg: 'duplicate key' }] }],
    ['a failed validation', { ok: 1, n: 0, writeErrors: [{ index: 0, code: 121, errmsg: 'invalid' }] }],
    ['a permanent error', { ok: 0, code: 13, errmsg: 'not authorized' }],
  ])('with %s neither denies nor repeats a forced release', async (name, reply) => {
    const { proxy, locksmith } = await startApplication()
    await locksmith.using('start', () => {})
    const other = create()
    await other.acquire(name, LONG)

    // The lock gets its next holder before the reply arrives. A second release would remove that one.
    proxy.onReply = async (exchange) => {
      if (!isWrite(exchange.command)) return forward(exchange)
      proxy.onReply = forward
      await create().acquire(name, LONG)
      exchange.send(toMessage(reply))
    }
    expect(await locksmith.forceRelease(name)).toBe(1)
    expect((await other.query({ name })).held).toHaveLength(1)
  })

  test.each<[string, Document]>([
    ['no document', { ok: 1, cursor: { id: 0, ns: 'app.halocksmith', firstBatch: [] } }],
    ['a permanent error', { ok: 0, code: 2, errmsg: 'bad value' }],
  ])('with %s is not the result of a read', async (name, reply) => {
    const { proxy, locksmith } = await startApplication()
    await create().acquire(`read: ${name}`, LONG)
    proxy.replaceNext(isRead, toMessage(reply))
    expect((await locksmith.query({ name: `read: ${name}` })).held).toHaveLength(1)
  })

  test('with another time does not expire a lease', async () => {
    const { proxy, locksmith } = await startApplication()
    await create().acquire('clock', LONG)
    const hello = await getDirectClient().db().command({ hello: 1 })
    const message = toMessage({ ...hello, localTime: new Date(hello.localTime.getTime() + 2 * LONG.ttlMs) })
    proxy.onReply = (exchange) => exchange.send(exchange.command.hello ? message : exchange.reply)
    expect(await locksmith.tryAcquire('clock')).toBeNull()
  })

  test('to a probe does not grant a lock that a transaction guards', async () => {
    const { proxy, client, locksmith } = await startApplication()
    await locksmith.using('guarded', (lock) => client.withSession((session) => session.withTransaction(() => guard(lock, session))))
    const unlocked = await proxy.record(isProbe, () => locksmith.using('guarded', () => {}))

    await using session = getDirectClient().startSession()
    session.startTransaction()
    await create().using('guarded', (lock) => guard(lock, session))
    proxy.replaceNext(isProbe, unlocked)
    expect(await locksmith.tryAcquire('guarded')).toBeNull()
  })

  test('does not let guard() pass in a transaction whose write has failed', async () => {
    const { proxy, client, locksmith } = await startApplication()
    const lock = await locksmith.acquire('conflict', LONG)
    await using first = client.startSession()
    first.startTransaction()
    const written = await proxy.record(
      (command) => command.startTransaction,
      () => guard(lock, first),
    )

    await using second = client.startSession()
    second.startTransaction()
    proxy.replaceNext((command) => command.startTransaction, written)
    const error = await getRejection(guard(lock, second))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('reply to another command') })
  })
})

describe('random faults', () => {
  const NAME_COUNT = 6
  const FAULT_RATE = 0.2

  /** Drops, repeats, swaps and cuts replies, or sends earlier ones in their place. */
  function injectFaults(random: Random): (exchange: Exchange) => void {
    const earlier: Buffer[] = []
    let held: Exchange | undefined
    const faults: ((exchange: Exchange) => void)[] = [
      // Dropped. The client's timeout closes the connection, unless an unread reply takes its place.
      () => {},
      ({ reply, send }) => {
        send(reply)
        send(reply)
      },
      (exchange) => {
        held = exchange
      },
      ({ reply, socket }) => socket.end(reply.subarray(0, random.intInRange([0, reply.length - 1]))),
      ({ send }) => send(random.pick(earlier)),
      ({ send }) => send(random.pick(earlier)),
    ]
    return (exchange) => {
      earlier.push(exchange.reply)
      if (held !== undefined) {
        held.send(exchange.reply)
        exchange.send(held.reply)
        held = undefined
      } else if (random.next() < FAULT_RATE) {
        random.pick(faults)(exchange)
      } else {
        forward(exchange)
      }
    }
  }

  /** The application's own commands, whose replies look like ours: counts, documents, empty results, errors and the time. */
  function runApplicationCommand(client: MongoClient, random: Random): Promise<unknown> {
    const db = client.db()
    const orders = db.collection<{ _id: number }>('orders')
    const commands = [
      () => orders.updateOne({ _id: 1 }, { $inc: { count: 1 } }, { upsert: true }),
      () => orders.updateOne({ _id: 1 }, { $inc: { count: 1 } }, { upsert: true }),
      () => orders.updateOne({ _id: 2 }, { $inc: { count: 1 } }),
      () => orders.insertOne({ _id: 1 }),
      () => orders.findOne({ _id: random.pick([1, 2]) }),
      () => db.command({ find: 'orders', limit: -1 }),
      () => db.command({ hello: 1 }),
    ]
    return random
      .pick(commands)()
      .catch(() => {})
  }

  async function passesGuard(client: MongoClient, lock: HeldLock): Promise<boolean> {
    await using session = client.startSession()
    session.startTransaction()
    return await guard(lock, session).then(
      () => true,
      () => false,
    )
  }

  /** Each check resolves to whether it has found a wrong result. A failure is right. */
  async function prepareChecks(client: MongoClient, locksmith: Locksmith, other: Locksmith, name: string) {
    const acquireAndLose = async (lostName: string) => {
      const lock = await locksmith.acquire(lostName, LONG)
      await other.forceRelease(lostName)
      await other.acquire(lostName, LONG)
      return lock
    }
    const [renewed, guarded] = await Promise.all([
      acquireAndLose(`${name} renewed`),
      acquireAndLose(`${name} guarded`),
      other.acquire(`${name} busy`, LONG),
      other.once(`${name} once`, KEEP, () => name),
    ])
    const isHeld = async (heldName: string) => (await other.query({ name: heldName })).held.length === 1
    return {
      'granted a busy lock': async () => Boolean(await unlessFailed(locksmith.tryAcquire(`${name} busy`))),
      'granted a lock that it has not written': async () => {
        const lock = await unlessFailed(locksmith.tryAcquire(`${name} free`, LONG))
        return Boolean(lock) && !(await isHeld(`${name} free`))
      },
      'renewed a lost lock': async () => (await unlessFailed(renewed.extend().then(() => true))) === true,
      'guarded a lost lock': () => passesGuard(client, guarded),
      'returned another result': async () => {
        const result = await unlessFailed(locksmith.once(`${name} once`, { ...KEEP, waitMs: 200 }, () => 'ran again'))
        return result !== undefined && result !== name
      },
      'listed a busy lock as free': async () => (await unlessFailed(locksmith.query({ name: `${name} busy` })))?.held.length === 0,
    }
  }

  async function findWrongResults(seed: number, run: number): Promise<string[]> {
    const random = new Random(seed)
    const { proxy, client, locksmith } = await startApplication({ maxPoolSize: random.intInRange([1, 4]), socketTimeoutMS: 100 })
    const other = create()
    const names = Array.from({ length: NAME_COUNT }, (_, index) => `run ${run}, name ${index}`)
    const checks = await Promise.all(names.map((name) => prepareChecks(client, locksmith, other, name)))
    const remaining = random.shuffle(checks.flatMap((each) => Object.entries(each)))

    const wrongResults: string[] = []
    const work = async () => {
      for (let next = remaining.pop(); next !== undefined; next = remaining.pop()) {
        const [description, isWrong] = next
        const [wasWrong] = await Promise.all([isWrong(), runApplicationCommand(client, random)])
        if (wasWrong) wrongResults.push(description)
      }
    }
    proxy.onReply = injectFaults(random)
    await Promise.all([work(), work(), work()])

    proxy.onReply = forward
    await Promise.all([locksmith.close(), other.close()])
    await client.close()
    return wrongResults
  }

  test('give no wrong result while the application uses the client too', { timeout: 0 }, async () => {
    let runCount = 0
    const property = fc.asyncProperty(fc.noBias(fc.nat()), async (seed) => {
      expect(await findWrongResults(seed, runCount++)).toEqual([])
    })
    await fc.assert(property, { ...fuzzParams(10), endOnFailure: true, timeout: 120_000 })
  })
})

/** If less than a round trip remains once a command has been written, that driver rejects it, and reuses the connection. */
describe('mongodb 7.7 after a late timeout', () => {
  const ROUND_TRIP_MS = 600
  const OPTIONS = { timeoutMS: 1_200, maxPoolSize: 1, heartbeatFrequencyMS: 500, serverMonitoringMode: 'poll' } as const
  /** Larger than the socket's buffer, so that the write ends only when the proxy reads. */
  const LARGE = 'x'.repeat(900_000)
  let driverDir: string
  beforeAll(async () => {
    driverDir = join(await installPinned(fileURLToPath(new URL('old-drivers', import.meta.url))), 'mongodb-7.7')
  }, SETUP_TIMEOUT_MS)

  /** Lets the driver measure a long round trip, and then stalls the next large command until less than that remains. */
  async function stallNextUpload(proxy: MongodbProxy, onStall?: (socket: Socket) => void): Promise<void> {
    const countBefore = proxy.monitoringReplyCount
    await until(() => proxy.monitoringReplyCount >= countBefore + 2, { timeoutMs: 30_000 })
    proxy.onRequestStart = (lengthBytes, socket) => {
      if (lengthBytes < LARGE.length) return
      proxy.onRequestStart = () => {}
      onStall?.(socket)
      socket.pause()
      setTimeout(() => socket.resume(), OPTIONS.timeoutMS - ROUND_TRIP_MS)
    }
  }

  test("grants no busy lock on the application's client, and names the cause", async () => {
    const { MongoClient: OldClient } = createRequire(import.meta.url)(driverDir)
    const { proxy, client, locksmith, getForeignWarnings } = await startApplication({ ...OPTIONS, timeoutMS: 60_000 }, OldClient)
    proxy.monitoringDelayMs = ROUND_TRIP_MS
    await create().acquire('payout', LONG)
    await locksmith.using('start', () => {})

    const upload = () => client.db().collection('uploads').insertOne({ scan: LARGE }, { timeoutMS: OPTIONS.timeoutMS })
    const timesOutLate = async () => {
      await stallNextUpload(proxy)
      // With a recent sample of the clock, the first command of the next request is its write.
      await locksmith.query({ name: 'start' })
      const message = await upload().then(String, (error) => error.message)
      return message.includes('roundtrip time')
    }
    await until(timesOutLate, { timeoutMs: 120_000 })

    // If the driver receives two replies at once, it drops one of them. That ends the shift, and the request then finds the lock busy.
    const outcome = await locksmith.tryAcquire('payout').then(
      (lock) => (lock === null ? 'busy' : 'granted'),
      ({ code, message }) => `${code}: ${message}`,
    )
    expect(outcome).toMatch(/^busy$|^LOCK_UNAVAILABLE: .*reply to another command/)
    expect(getForeignWarnings()).toHaveLength(1)
  })

  test('continues on a new connection with a URL', async () => {
    const dir = createTempDir()
    for (const path of ['dist', 'package.json']) cpSync(path, join(dir, path), { recursive: true })
    mkdirSync(join(dir, 'node_modules'))
    symlinkSync(driverDir, join(dir, 'node_modules/mongodb'))
    const installed: { createLocksmith: typeof createLocksmith } = createRequire(import.meta.url)(dir)
    const proxy = await MongodbProxy.start(target.server.port)
    proxy.monitoringDelayMs = ROUND_TRIP_MS
    const parameters = Object.entries(OPTIONS).map(([name, value]) => `&${name}=${value}`)
    await using locksmith = installed.createLocksmith({
      url: proxy.url + parameters.join(''),
      onWarning() {},
    })
    await create().acquire('refund', LONG)
    await locksmith.using('start', () => {})

    let stalled: Socket | undefined
    await stallNextUpload(proxy, (socket) => {
      stalled = socket
    })
    await unlessFailed(locksmith.once('report', KEEP, () => LARGE))
    await until(() => stalled?.destroyed, { description: 'the connection with the unread reply is closed', timeoutMs: 20_000 })

    const free = await until(() => unlessFailed(locksmith.tryAcquire('invoice', LONG)), { timeoutMs: 60_000 })
    expect(await locksmith.tryAcquire('refund')).toBeNull()
    expect((await locksmith.query({ name: 'refund' })).held).toHaveLength(1)
    expect(await free.release()).toEqual({ released: true })
  })
})
