/**
 * Limits the bytes that cached results and listings have in flight. Redis closes a subscribed connection with 32 MB of unread replies, and
 * on any connection, a renewal waits for all data ahead of it.
 *
 * Large transfers take turns here, and other operations pass them. The size of a reply is not known in advance, so a read states how much
 * it accepts. If its reply is larger, the script returns only the size, and the read is repeated in its turn.
 */

import { LinkedList, type ListNode } from '../../../util/collections/linked-list.js'
import { StoreFailure } from '../../store.js'
import { addReplyLimit, type Operation } from '../protocol/operations.js'
import { type OperationReply, parseWithheldBytes } from '../protocol/replies.js'
import type { KeyedOperation } from './script-batch.js'

/** The limit for all large transfers together. Reads of unknown size share the same amount. */
const WINDOW_BYTES = 4 * 2 ** 20
/** Up to this size, nothing waits for its turn. It fits a lock with the largest metadata, and `Backlog` admits at most 20 MB of these. */
const SMALL_BYTES = 5_000
/** Up to this many concurrent reads state no limit, so that the script's default applies. */
const FEW_READS = 4
/** A reply of this size may exceed the default output buffer limit for subscribers by itself. */
const OVERSIZED_BYTES = 30_000_000

interface Transfer extends ListNode<Transfer> {
  readonly key: string
  readonly operation: Operation<unknown>
  start(): void
  reject(failure: unknown): void
}

/** The reply to a read that exceeded its limit. */
class Withheld {
  constructor(readonly sizeBytes: number) {}
}

export class TransferLimiter {
  /** Oldest first. */
  private readonly waiting = new LinkedList<Transfer>()
  /** For each lock, the last waiting transfer that keeps the order. */
  private readonly lastByKey = new Map<string, Transfer>()
  private inFlightBytes = 0
  /** The number of unanswered reads of unknown size. */
  private readCount = 0

  constructor(private readonly submit: <T>(key: string, operation: Operation<T>) => Promise<T>) {}

  /** The operations that wait for their turn. */
  get unsent(): KeyedOperation[] {
    return Array.from(this.waiting, ({ key, operation }) => ({ ...operation, key }))
  }

  send<T>(key: string, operation: Operation<T>): Promise<T> {
    const { kind } = operation
    if (kind === 'acquireOrResult' || kind === 'inspect') return this.read(key, operation)

    const carriesResult = kind === 'releaseWithResult' || kind === 'forget'
    const sizeBytes = carriesResult ? Buffer.byteLength(operation.text) : 0
    if (sizeBytes > SMALL_BYTES) return this.enqueue(key, { ...operation, sizeBytes }, true)
    return this.submitInOrder(key, operation)
  }

  private submitInOrder<T>(key: string, operation: Operation<T>): Promise<T> {
    const wouldOvertake = this.lastByKey.size > 0 && this.lastByKey.has(key)
    return wouldOvertake ? this.enqueue(key, operation, true) : this.submit(key, operation)
  }

  private async read<T>(key: string, operation: Operation<T>): Promise<T> {
    const parse = (rawReply: OperationReply): T | Withheld => {
      const sizeBytes = parseWithheldBytes(rawReply)
      return sizeBytes === undefined ? operation.parse(rawReply) : new Withheld(sizeBytes)
    }

    let reply: T | Withheld
    this.readCount += 1
    try {
      reply = await this.submitInOrder(key, { ...operation, parse, getText: () => this.limitToShare(operation.text) })
    } finally {
      this.readCount -= 1
    }

    // This repeats only as long as the data doubles between two reads.
    while (reply instanceof Withheld) reply = await this.readAgain(key, { ...operation, parse }, reply.sizeBytes)
    return reply
  }

  /** Called when a read is sent, so that all reads of its tick have been counted. */
  private limitToShare(text: string): string {
    if (this.readCount <= FEW_READS) return text
    return addReplyLimit(text, Math.max(SMALL_BYTES, Math.floor(WINDOW_BYTES / this.readCount)))
  }

  private readAgain<T>(key: string, operation: Operation<T>, sizeBytes: number): Promise<T> {
    const sized: Operation<T> = { ...operation, text: addReplyLimit(operation.text, 2 * sizeBytes), sizeBytes }
    if (sizeBytes < OVERSIZED_BYTES) return this.enqueue(key, sized, false)

    // Whether such a reply arrives depends on the client and the server's settings. If it ends one connection, it would end the next too.
    return this.enqueue(key, { ...sized, retryable: false }, false).catch((error: unknown) => {
      throw isUnanswered(error) ? oversizedFailure(key, sizeBytes, error) : error
    })
  }

  /** @param keepsOrder whether later operations on the lock must wait until this one has been submitted */
  private enqueue<T>(key: string, operation: Operation<T>, keepsOrder: boolean): Promise<T> {
    return new Promise((resolve, reject) => {
      const start = (): void => void this.transfer(key, operation).then(resolve, reject)
      const transfer: Transfer = { key, operation, start, reject, prev: undefined, next: undefined }
      this.waiting.add(transfer)
      if (keepsOrder) this.lastByKey.set(key, transfer)
      this.startWaiting()
    })
  }

  private startWaiting(): void {
    for (let next = this.waiting.first; next !== undefined; next = this.waiting.first) {
      const fits = this.inFlightBytes === 0 || this.inFlightBytes + (next.operation.sizeBytes ?? 0) <= WINDOW_BYTES
      if (!fits) return
      this.remove(next)
      next.start()
    }
  }

  private async transfer<T>(key: string, operation: Operation<T>): Promise<T> {
    const { sizeBytes = 0 } = operation
    this.inFlightBytes += sizeBytes
    try {
      return await this.submit(key, operation)
    } catch (error) {
      // In an outage, the waiting transfers would otherwise time out a few at a time, and the last ones only after minutes.
      if (isUnanswered(error)) this.failWaiting(error)
      throw error
    } finally {
      this.inFlightBytes -= sizeBytes
      this.startWaiting()
    }
  }

  private failWaiting(failure: StoreFailure): void {
    for (const transfer of [...this.waiting]) {
      this.remove(transfer)
      transfer.reject(failure)
    }
  }

  private remove(transfer: Transfer): void {
    this.waiting.remove(transfer)
    if (this.lastByKey.get(transfer.key) === transfer) this.lastByKey.delete(transfer.key)
  }
}

/** Whether a request timed out or was lost with its connection. */
function isUnanswered(error: unknown): error is StoreFailure {
  return error instanceof StoreFailure && error.kind === 'unreachable' && !error.replyCode
}

function oversizedFailure(key: string, sizeBytes: number, cause: StoreFailure): StoreFailure {
  const problem = `the holders and waiters of ${key} take ${Math.round(sizeBytes / 1e6)} MB, and their listing did not arrive`
  const advice = "Use less metadata, or raise the server's client-output-buffer-limit for pubsub"
  return new StoreFailure('refused', `${problem} (${cause.message}). ${advice}`, cause)
}
