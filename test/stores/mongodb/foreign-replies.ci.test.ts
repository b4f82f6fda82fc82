/** The driver takes the next message on a connection as the reply, so an unread one makes it return the replies to other commands. */

import { cpSync, mkdirSync, symlinkSync } from 'node:fs'
import { createRequire } from 'node:module'
import type { Socket } from 'node:net'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { type Document, MongoClient, type MongoClientOptions } from 'mongodb'
import { beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { guard } from '../../../src/fence/index.js'
import { type createLocksmith, isLockError } from '../../../src/index.js'
import { createTempDir } from '../../support/file/temp-dir.js'
import { installPinned } from '../../support/install.js'
import { getRejection, useLocksmiths } from '../../support/locksmiths.js'
import { forward, MongodbProxy, toMessage } from '../../support/servers/mongodb-proxy.js'
import { type MongodbServer, SETUP_TIMEOUT_MS, useMongoClient, useRecordServer } from '../../support/servers/record-servers.js'
import { until } from '../../support/util/until.js'

vi.setConfig({ testTimeout: 180_000 })

const LONG = { ttlMs: 600_000 }
const KEEP = { keepMs: 600_000 }

const target = useRecordServer<MongodbServer>('mongodb-replica-set')
const getDirectClient = useMongoClient(target)
const create = useLocksmiths(() => ({ client: getDirectClient() }))

const isWrite = (command: Document) => command.update === 'halocksmith'

/** An application that passes its client to a locksmith, behind a proxy. */
async function startApplication(options: MongoClientOptions = {}, Client = MongoClient) {
  const proxy = await MongodbProxy.start(target.server.port)
  const client = new Client(proxy.url, options)
  onTestFinished(() => client.close())
  return { proxy, client, locksmith: create({ client }) }
}

/** Resolves to undefined if the operation fails with an error of halocksmith. */
function unlessFailed<T>(operation: Promise<T>): Promise<T | undefined> {
  return operation.catch((error) => (isLockError(error) ? undefined : Promise.reject(error)))
}

describe('one foreign reply', () => {
  test("that a failed command has left on the store's connection does not grant a busy lock", async () => {
    const { proxy, locksmith } = await startApplication()
    const granted = await proxy.record(isWrite, () => locksmith.acquire('free', LONG))
    await create().acquire('busy', LONG)

    // The driver fails to decode this reply, but keeps the connection. From then on, that connection confirms every write.
    const undecodable = toMessage({ ok: 1, n: 0, text: 'é' })
    undecodable[undecodable.indexOf('é')] = 0xff
    let shifted: Socket | undefined
    proxy.onReply = (exchange) => {
      if (!isWrite(exchange.command)) return forward(exchange)
      if (shifted !== undefined) return exchange.send(exchange.socket === shifted ? granted : exchange.reply)
      shifted = exchange.socket
      exchange.send(undecodable)
    }
    await locksmith.using('first', () => {})
    await until(() => shifted?.destroyed, { description: 'the connection is closed' })
    expect(await locksmith.tryAcquire('busy')).toBeNull()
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

/** If less than a round trip remains once a command has been written, that driver rejects it, and reuses the connection. */
describe('mongodb 7.7 after a late timeout', () => {
  const ROUND_TRIP_MS = 600
  const OPTIONS = { timeoutMS: 1_200, maxPoolSize: 1, heartbeatFrequencyMS: 500, serverMonitoringMode: 'poll' } as const
  /** Larger than the socket's buffer, so that the write ends only when the proxy reads. */
  const LARGE = 'x'.repeat(900_000)
  let driverDir: string
  beforeAll(async () => {
    driverDir = join(await installPinned(fileURLToPath(new URL('drivers', import.meta.url))), 'mongodb-7.7')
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

  test("keeps locking while the application's client returns the replies to other commands", async () => {
    const { MongoClient: OldClient } = createRequire(import.meta.url)(driverDir)
    const { proxy, client, locksmith } = await startApplication({ ...OPTIONS, timeoutMS: 60_000 }, OldClient)
    proxy.monitoringDelayMs = ROUND_TRIP_MS
    await create().acquire('payout', LONG)
    await locksmith.using('start', () => {})
    await client.connect()

    const upload = () => client.db().collection('uploads').insertOne({ scan: LARGE }, { timeoutMS: OPTIONS.timeoutMS })
    const timesOutLate = async () => {
      await stallNextUpload(proxy)
      // With a recent sample of the clock, the first command of the next request is its write.
      await locksmith.query({ name: 'start' })
      const message = await upload().then(String, (error) => error.message)
      return message.includes('roundtrip time')
    }
    await until(timesOutLate, { timeoutMs: 120_000 })

    expect(await locksmith.tryAcquire('payout')).toBeNull()
    expect(await locksmith.tryAcquire('wage')).not.toBeNull()
  })

  test("does not inherit the timeoutMS of the application's client", async () => {
    const { MongoClient: OldClient } = createRequire(import.meta.url)(driverDir)
    const { proxy, locksmith } = await startApplication({ timeoutMS: 100 }, OldClient)
    proxy.onReply = ({ reply, send }) => setTimeout(send, 200, reply)
    expect(await locksmith.tryAcquire('patient')).not.toBeNull()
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
