/**
 * Limits the unread replies of one connection. Redis closes a subscribed connection that has 32 MiB of them, or 8 MiB for a minute.
 *
 * The size of a cached result or a listing is not known in advance, so each read reserves a share of a budget. If the replies of a script
 * call exceed the shares of its reads, the script returns only the size of those that do not fit. Only these are delayed: they are fetched
 * a few at a time.
 */

import type { Clock } from '../../../util/time/clock.js'
import { StoreFailure } from '../../store.js'
import { type Operation, READ_RESULT } from '../protocol/operations.js'
import { type OperationReply, parseWithheldBytes } from '../protocol/replies.js'

/** With the allowances of the 4,096 operations that `Backlog` admits, this adds up to 32.6 MB. The hard limit is 33.5 MB. */
const BUDGET_BYTES = 26_000_000
/** A read may go unanswered because its call was too large for the network. Its repetition would too, so the shares shrink for a while. */
const REDUCED_BUDGET_BYTES = 500_000
const REDUCED_BUDGET_MS = 30_000
/** What a read may return in addition to its share, so that small replies pass when the budget is reserved. It fits the largest metadata. */
const ALLOWANCE_BYTES = 5_000
/** With this many reads in flight, further ones get the reduced allowance. */
const MAX_FULL_ALLOWANCES = 1_000
const REDUCED_ALLOWANCE_BYTES = 500
/** It fits the largest JSON of a result. Only a lot of type information makes a result larger. */
const MAX_RESULT_SHARE_BYTES = 1_100_000
/** The reads of one tick leave this many shares for those of later ticks. */
const SPARE_SHARES = 2
/** The part of the budget for withheld replies. Fetching them can take minutes, so it is below the soft limit. */
const FETCH_WINDOW_BYTES = 8_000_000
/** A listing may grow by this factor before it is fetched, without being withheld again. */
const GROWTH_FACTOR = 1.1
/** Data that had outgrown its limit this often would be thousands of times its first size, so the replies must be malformed. */
const MAX_FETCHES = 100
/** A reply of this size may exceed the hard limit by itself. */
const OVERSIZED_BYTES = 30_000_000

interface WaitingFetch {
  readonly limitBytes: number
  start(): void
  reject(failure: unknown): void
}

/** The reply to a read that exceeded its limit. */
class Withheld {
  constructor(readonly sizeBytes: number) {}
}

export class TransferLimiter {
  lastWithheldAtMs = Number.NEGATIVE_INFINITY
  /** Oldest first. */
  private readonly waiting = new Set<WaitingFetch>()
  /** The number of reads that await their first reply, and how many of them have been sent. */
  private readCount = 0
  private sentCount = 0
  /** What first requests and fetches have reserved of the budget. */
  private sharedBytes = 0
  private fetchingBytes = 0
  private reducedUntilMs = Number.NEGATIVE_INFINITY

  constructor(
    private readonly clock: Pick<Clock, 'now'>,
    private readonly submit: <T>(key: string, operation: Operation<T>) => Promise<T>,
  ) {}

  /** Sends a `once` claim or a request for a listing. */
  async read<T>(key: string, operation: Operation<T>): Promise<T> {
    const parse = (rawReply: OperationReply): T | Withheld => {
      const sizeBytes = parseWithheldBytes(rawReply)
      return sizeBytes === undefined ? operation.parse(rawReply) : new Withheld(sizeBytes)
    }

    let reply = await this.submitWithShare(key, { ...operation, parse })
    // A claim has been decided by now. If it were repeated, it could take the lock after a later `forget` or its own cancellation.
    const request = operation.kind === 'inspect' ? operation : READ_RESULT
    // This repeats only as long as the data keeps growing.
    for (let fetchCount = 0; reply instanceof Withheld; fetchCount++) {
      if (fetchCount === MAX_FETCHES)
        throw new StoreFailure('refused', `unexpected reply from Redis: the data of ${key} is always withheld`)
      this.lastWithheldAtMs = this.clock.now()
      reply = await this.fetch(key, { ...request, parse }, reply.sizeBytes)
    }
    return reply
  }

  private get freeBytes(): number {
    return Math.max(0, BUDGET_BYTES - this.sharedBytes - this.fetchingBytes)
  }

  private async submitWithShare<T>(key: string, operation: Operation<T>): Promise<T> {
    let shareBytes = 0
    let limitBytes: number | undefined
    // Called when the read is sent, so that all reads of its tick have been counted. A resent read keeps its share.
    const getReplyLimitBytes = (): number => {
      if (limitBytes !== undefined) return limitBytes
      shareBytes = this.getShareBytes(operation)
      limitBytes = shareBytes + (this.sentCount < MAX_FULL_ALLOWANCES ? ALLOWANCE_BYTES : REDUCED_ALLOWANCE_BYTES)
      this.sharedBytes += shareBytes
      this.sentCount += 1
      return limitBytes
    }

    this.readCount += 1
    try {
      return await this.submit(key, { ...operation, getReplyLimitBytes })
    } catch (error) {
      const wasSent = limitBytes !== undefined
      if (wasSent && isUnanswered(error)) this.reducedUntilMs = this.clock.now() + REDUCED_BUDGET_MS
      throw error
    } finally {
      this.readCount -= 1
      if (limitBytes !== undefined) this.sentCount -= 1
      this.sharedBytes -= shareBytes
      this.startWaiting()
    }
  }

  private getShareBytes({ kind }: Operation<unknown>): number {
    // A steady stream of new reads would otherwise starve the fetches.
    if (this.waiting.size > 0) return 0

    const isReduced = this.clock.now() < this.reducedUntilMs
    const availableBytes = isReduced ? Math.max(0, REDUCED_BUDGET_BYTES - this.sharedBytes) : this.freeBytes
    const unsentCount = this.readCount - this.sentCount
    const shareBytes = Math.floor(availableBytes / (unsentCount + SPARE_SHARES))
    return kind === 'inspect' ? shareBytes : Math.min(shareBytes, MAX_RESULT_SHARE_BYTES)
  }

  private async fetch<T>(key: string, operation: Operation<T>, sizeBytes: number): Promise<T> {
    const limitBytes = Math.ceil(sizeBytes * GROWTH_FACTOR)
    await new Promise<void>((start, reject) => {
      this.waiting.add({ limitBytes, start, reject })
      this.startWaiting()
    })

    // Whether such a reply arrives depends on the client and the server's settings. If it ends one connection, it would end the next too.
    const isOversized = sizeBytes >= OVERSIZED_BYTES
    try {
      return await this.submit(key, { ...operation, sizeBytes, retryable: !isOversized, getReplyLimitBytes: () => limitBytes })
    } catch (error) {
      if (!isUnanswered(error)) throw error
      // In an outage, the waiting fetches would otherwise time out a few at a time, and the last ones only after minutes.
      for (const { reject } of this.waiting) reject(error)
      this.waiting.clear()
      throw isOversized ? oversizedFailure(key, sizeBytes, error) : error
    } finally {
      this.fetchingBytes -= limitBytes
      this.startWaiting()
    }
  }

  private startWaiting(): void {
    for (const next of this.waiting) {
      const fitsWindow = this.fetchingBytes === 0 || this.fetchingBytes + next.limitBytes <= FETCH_WINDOW_BYTES
      const fitsBudget = Math.min(next.limitBytes, BUDGET_BYTES) <= this.freeBytes
      if (!fitsWindow || !fitsBudget) return

      this.waiting.delete(next)
      this.fetchingBytes += next.limitBytes
      next.start()
    }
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
