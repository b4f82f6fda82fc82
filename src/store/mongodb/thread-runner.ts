/** Runs commands on a client of our own. A `MongoClient` has no `unref()`, so it lives in a worker thread, which does. */

import { Worker } from 'node:worker_threads'
import { withProcessAlive } from '../../util/process/keep-alive.js'
import { optionalResolve } from '../../util/process/optional-require.js'
import { closedFailure, StoreFailure } from '../store.js'
import type { CommandRunner, Reply, Request } from './client.js'

const MISSING_DRIVER =
  'the MongoDB store requires the "mongodb" package. Run "npm install mongodb". Bundles do not include it: in a bundle, pass a MongoClient as client instead of url'
/** An unused client is closed after this time, which ends the driver's monitoring of the servers. */
const IDLE_MS = 30_000
/** The id of the message that says that the driver is loaded. */
const LOADED = 0

/** Text instead of a file, which bundlers would leave behind. `run` does the same as `ClientRunner.send()`. */
const SOURCE = `
const { parentPort, workerData: { driverPath, url } } = process.getBuiltinModule('node:worker_threads')
const { MongoClient } = process.getBuiltinModule('node:module').createRequire(driverPath)(driverPath)
let connecting, isConnected, idleTimer
// Shorter than the store's timeout, so that its error has the cause.
const defaults = /serverSelectionTimeoutMS=/i.test(url) ? {} : { serverSelectionTimeoutMS: 2000 }
const connect = async () => new MongoClient(url, defaults).connect()
function disconnect() {
  connecting?.then((client) => client.close()).catch(() => {})
  connecting = isConnected = undefined
}
async function run({ command, options, transaction }) {
  clearTimeout(idleTimer)
  idleTimer = setTimeout(disconnect, ${IDLE_MS})
  const client = await (connecting ??= connect().catch((error) => (disconnect(), Promise.reject(error))))
  isConnected = true
  const db = client.db(), session = transaction && client.startSession()
  try {
    session?.startTransaction(transaction)
    const { $clusterTime, ...reply } = await db.command(command, { ...options, session })
    return { reply, databaseName: db.databaseName }
  } finally {
    await session?.endSession()
  }
}
const copy = (error) => error && { name: error.name, message: error.message, code: error.code, cause: copy(error.cause) }
parentPort.on('message', async ({ id, request }) => {
  // A slow login continues.
  if (request === undefined) return isConnected && disconnect()
  parentPort.postMessage({ id, ...(await run(request).catch((error) => ({ error: copy(error) }))) })
})
parentPort.postMessage({ id: ${LOADED} })`

interface Response {
  readonly id?: number
  readonly reply?: Reply
  readonly databaseName?: string
  readonly error?: unknown
}

export class ThreadRunner implements CommandRunner {
  databaseName = ''
  readonly #url: string
  private worker: Worker | undefined
  private loading: Promise<void> | undefined
  private readonly pending = new Map<number, (response: Response) => void>()
  private lastId = LOADED
  private isClosed = false

  constructor(url: string) {
    this.#url = url
  }

  load(): Promise<void> | undefined {
    try {
      this.getWorker()
    } catch {
      // The first command reports the error.
    }
    return this.loading
  }

  async run(request: Request): Promise<Reply> {
    const id = ++this.lastId
    this.getWorker().postMessage({ id, request })
    const { reply, databaseName = '', error } = await this.receive(id)
    if (reply === undefined) throw error
    this.databaseName = databaseName
    return reply
  }

  disconnect(): void {
    this.worker?.postMessage({})
  }

  async close(): Promise<void> {
    this.isClosed = true
    await withProcessAlive(async () => this.worker?.terminate())
  }

  private receive(id: number): Promise<Response> {
    return new Promise<Response>((resolve) => this.pending.set(id, resolve)).finally(() => this.pending.delete(id))
  }

  private getWorker(): Worker {
    if (this.isClosed) throw closedFailure()
    if (this.worker !== undefined) return this.worker
    const { loaded: driverPath, error } = optionalResolve('mongodb')
    if (driverPath === undefined) throw new StoreFailure('refused', MISSING_DRIVER, error)
    const worker = startWorker({ driverPath, url: this.#url })
    let failure = closedFailure()
    worker.on('message', (response: Response) => this.pending.get(response.id as number)?.(response))
    worker.on('error', (cause) => {
      failure = createThreadFailure(cause)
    })
    worker.on('exit', () => {
      this.worker = undefined
      for (const respond of this.pending.values()) respond({ error: failure })
    })
    worker.unref()
    this.loading = withProcessAlive(() => this.receive(LOADED)).then(() => void (this.loading = undefined))
    this.worker = worker
    return worker
  }
}

function startWorker(workerData: object): Worker {
  try {
    // The application's preloads and `--input-type` do not apply to this code.
    return new Worker(SOURCE, { eval: true, workerData, execArgv: [] })
  } catch (cause) {
    throw createThreadFailure(cause as Error)
  }
}

function createThreadFailure(cause: Error): StoreFailure {
  return new StoreFailure('refused', `the thread for the MongoDB driver failed (${cause.message}). Pass a MongoClient as client`, cause)
}
