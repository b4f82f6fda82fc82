import type { CloseOptions, LocksmithOptions, OnceOptions } from '../../../src/index.js'
import type { TestRedis } from '../servers/redis.js'
import { until } from '../util/until.js'
import type { RemoteErrorInfo } from './lock-worker.js'
import { type Message, spawnWorker, type Worker } from './processes.js'

export interface SectionRequest {
  readonly method: 'once' | 'tryOnce' | 'lead'
  readonly name: string
  /** All options except `signal`: see {@link RemoteCalls.abort}. */
  readonly options?: OnceOptions
  /** Number of concurrent calls. Default: 1. */
  readonly callers?: number
  /** The callback returns after this time. Default: when {@link SectionWorker.endCallbacks} is called. */
  readonly workMs?: number
}

/** A result shared by one or more calls. The callback resolves to its PID and its end time. */
export interface CallResult {
  readonly value?: any
  readonly error?: RemoteErrorInfo
  readonly times: number
}

/** The start of a callback or the abort of its signal, timed by the machine-wide monotonic clock. */
export interface CallbackEvent {
  readonly fencingToken: number
  readonly atNs: bigint
}

/** A group of calls made in another process. */
export interface RemoteCalls {
  /** Resolves when all calls have settled. */
  readonly settled: Promise<{ readonly answers: readonly CallResult[]; readonly atNs: bigint }>
  /** The callbacks that have started, in order. */
  started(): CallbackEvent[]
  /** Resolves when the callback with this index, by default the first, has started. */
  waitForStart(index?: number): Promise<CallbackEvent>
  /** The callbacks whose signal has aborted. */
  aborted(): CallbackEvent[]
  /** Aborts the signal passed to the calls. */
  abort(): void
}

/** Starts section workers that share one server, and resolves when they are connected. */
export function spawnSectionWorkers(redis: TestRedis, count: number, options: LocksmithOptions = {}): Promise<SectionWorker[]> {
  return Promise.all(
    Array.from({ length: count }, async () => {
      const worker = new SectionWorker(spawnWorker('section-worker.mjs', { locksmith: { url: redis.url, ...options } }))
      await worker.process.next('ready')
      return worker
    }),
  )
}

/** A process that calls `once()`, `tryOnce()` or `lead()` on request. */
export class SectionWorker {
  #lastId = 0

  /** @param process for killing the process */
  constructor(readonly process: Worker) {}

  call(request: SectionRequest): RemoteCalls {
    const id = ++this.#lastId
    const { process } = this
    const messagesOfType = (type: string) =>
      process.messages.filter((message) => message.type === type && message.id === id) as unknown as CallbackEvent[]
    process.send({ type: 'ask', id, callers: 1, ...request })
    return {
      get settled(): Promise<any> {
        return until(() => messagesOfType('answered')[0], { description: `process ${process.pid} replies`, timeoutMs: 30_000 })
      },
      started: () => messagesOfType('began'),
      waitForStart: (index = 0) =>
        until(() => messagesOfType('began')[index], {
          description: `process ${process.pid} runs the callback`,
          timeoutMs: 15_000,
          intervalMs: 1,
        }),
      aborted: () => messagesOfType('told'),
      abort: () => process.send({ type: 'abort', id }),
    }
  }

  /** Ends the running callbacks. If `failure` is given, they throw an error with that message. */
  endCallbacks(failure?: string): void {
    this.process.send({ type: 'end', failure })
  }

  /** Closes the locksmith, after which the process exits on its own. */
  close(options?: CloseOptions): Promise<Message> {
    this.process.send({ type: 'close', options })
    return this.process.next('closed')
  }
}
