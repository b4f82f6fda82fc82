/**
 * Starts a thread that renews leases while this one is busy. It is told of each held lock, and renews those that are overdue. Its reports
 * are read whenever somebody looks at a lock, so that code that has blocked the event loop gets the right answer.
 */

import { existsSync, readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join, resolve } from 'node:path'
import { MessageChannel, type MessagePort, receiveMessageOnPort, Worker } from 'node:worker_threads'
import type { WorkerStoreConfig } from '../options/renew-in-thread.js'
import { LIBRARY } from '../store/redis/clients/builtin/transport.js'
import { runOutsideContext } from '../util/async/context.js'
import { CompactingMap, CompactingSet } from '../util/collections/compacting-map.js'
import type { Clock, Timer } from '../util/time/clock.js'
import { timestamp } from '../util/time/native-timers.js'
import { warn } from '../warnings.js'
import type { RenewalWorkerData } from './halocksmith-thread.js'
import type { Lease } from './lease.js'
import type { RenewalReport, TrackedLease } from './renewal-worker.js'

const NAME = 'halocksmith-thread'
/** Without a lock for so long, the thread ends. The next lock starts another. */
const IDLE_MS = 60_000
/** Locks that are released within this time are reported together. */
const TOGETHER_MS = 100
/** How many threads in a row are replaced after they have failed. */
const MOST_REPLACED = 3
/** A thread that has run for so long begins a new row. */
const STEADY_MS = 60_000

/** Node's options that concern connections. */
const OF_CONNECTIONS = /^--(dns-result-order=|(no-)?network-family-autoselection|tls-(min|max)-)/

interface RunningWorker {
  readonly worker: Worker
  readonly port: MessagePort
  readonly startedAtMs: number
}

let warned = false

export class RenewalWorkerClient {
  private running: RunningWorker | undefined
  private readonly listed = new CompactingMap<string, TrackedLease>()
  /** Locks that were released a moment ago. Often the next claim of this process holds the lock under the same id. */
  private readonly left = new CompactingSet<string>()
  private ended = 0
  private isOver = false
  private wasNeeded = false
  private idle: Timer | undefined
  private leaving: Timer | undefined

  constructor(
    private readonly source: WorkerStoreConfig,
    private readonly session: string,
    private readonly clock: Clock,
  ) {}

  /** A lock was acquired or renewed. If it is not to be renewed any more, the thread forgets it. */
  track({ id, terms, sharedGrant: tenure, willRenew: isExtended, isDetached: isPassedOn, grantedAtMs }: Lease): void {
    if (this.isOver) return
    if (!isExtended || isPassedOn) return this.forget([id])
    const { name, ttlMs, maxHoldMs, minReplicas } = terms
    const listed: TrackedLease = { id, name, ttlMs, validUntilMs: tenure.validUntilMs, endsMs: grantedAtMs + maxHoldMs, minReplicas }
    const before = this.listed.get(id)
    this.left.delete(id)
    if (before !== undefined && isEqual(before, listed)) return
    this.listed.set(id, listed)
    this.wasNeeded = true
    if (this.running === undefined) this.start()
    else this.running.port.postMessage(listed)
  }

  /** A lock is not held any more. The thread may learn that late, because a renewal never brings a lock back. */
  untrack(id: string): void {
    if (!this.listed.has(id)) return
    this.left.add(id)
    this.leaving ??= this.clock.after(TOGETHER_MS, () => {
      this.leaving = undefined
      this.forget(this.left.values())
    })
  }

  /** What the thread has done since the last call. */
  *drainReports(): Generator<RenewalReport> {
    for (let { running } = this; running !== undefined; ) {
      const found = receiveMessageOnPort(running.port)
      if (found === undefined) return
      yield found.message as RenewalReport
    }
  }

  /** Ends the thread and its connections. */
  async close(): Promise<void> {
    this.isOver = true
    await this.end()
  }

  private forget(ids: readonly string[]): void {
    for (const id of ids) this.left.delete(id)
    const known = ids.filter((id) => this.listed.has(id))
    for (const id of known) this.listed.delete(id)
    if (known.length > 0) this.running?.port.postMessage(known)
  }

  private start(): void {
    try {
      this.running = runOutsideContext(() => this.startWorker())
    } catch (error) {
      return this.giveUp((error as Error).message)
    }
    for (const listed of this.listed.values()) this.running.port.postMessage(listed)
    this.idle ??= this.clock.after(IDLE_MS, () => this.endIfIdle())
  }

  private startWorker(): RunningWorker {
    const { port1, port2 } = new MessageChannel()
    const nowMs = this.clock.now()
    const { source, session } = this
    const workerData: RenewalWorkerData = {
      source,
      session,
      port: port2,
      startedAt: timestamp(),
      startedAtMs: nowMs,
      version: LIBRARY.version,
    }
    const worker = new Worker(findCode(), { workerData, transferList: [port2], name: NAME, ...nodeOptions() })
    worker.unref()
    let reason = 'it ended'
    worker.on('error', (error) => {
      reason = error.message
    })
    worker.on('exit', () => {
      if (this.running?.worker === worker) this.replace(reason)
    })
    return { worker, port: port1, startedAtMs: nowMs }
  }

  private replace(reason: string): void {
    const { startedAtMs: sinceMs = 0 } = this.running ?? {}
    this.running?.port.close()
    this.running = undefined
    this.ended = this.clock.now() - sinceMs > STEADY_MS ? 1 : this.ended + 1
    if (this.ended > MOST_REPLACED) this.giveUp(reason)
    else if (this.listed.size > 0) this.start()
  }

  private giveUp(reason: string): void {
    this.isOver = true
    if (warned) return
    warned = true
    warn('NO_THREAD', `renewInThread has no effect, and a blocked event loop can lose locks: the thread can't run: ${reason}`)
  }

  private endIfIdle(): void {
    this.idle = undefined
    if (!this.wasNeeded && this.listed.size === 0) return void this.end()
    this.wasNeeded = false
    this.idle = this.clock.after(IDLE_MS, () => this.endIfIdle())
  }

  private async end(): Promise<void> {
    const { running } = this
    this.running = undefined
    this.idle?.cancel()
    this.idle = undefined
    this.leaving?.cancel()
    this.leaving = undefined
    running?.port.close()
    await running?.worker.terminate()
  }
}

/** Node's options for the thread. Modules that the program preloads, such as instrumentation, should not run twice. */
function nodeOptions(): { execArgv?: string[]; env?: NodeJS.ProcessEnv } {
  // With Yarn's Plug'n'Play, a preloaded module finds all others.
  if (process.versions.pnp !== undefined) return {}
  const all = [...process.execArgv, ...(process.env.NODE_OPTIONS ?? '').split(/\s+/)]
  return { execArgv: all.filter((option) => OF_CONNECTIONS.test(option)), env: { ...process.env, NODE_OPTIONS: '' } }
}

function isEqual(one: TrackedLease, other: TrackedLease): boolean {
  return (
    one.validUntilMs === other.validUntilMs &&
    one.endsMs === other.endsMs &&
    one.ttlMs === other.ttlMs &&
    one.minReplicas === other.minReplicas
  )
}

/**
 * Finds the thread's program: beside this code if it is bundled, in this package, beside the main program, or in the installed package.
 *
 * @throws Error it is in none of these places
 */
function findCode(): string {
  const program = resolve(process.argv[1] ?? 'program.js')
  const folders = [
    ...(typeof __dirname === 'string' ? [__dirname, join(__dirname, '../lease')] : []),
    dirname(program),
    installedIn(program),
    installedIn(resolve('program.js')),
  ]
  for (const folder of folders) {
    const file = ['js', 'cjs', 'mjs'].map((extension) => join(folder, `${NAME}.${extension}`)).find(existsSync)
    if (folder !== '' && file !== undefined) return file
  }
  throw new Error(`its program is not in the bundle. Bundle halocksmith/dist/lease/${NAME}.js too, as ${NAME}.js beside your program`)
}

/** The folder of the thread's program in the package that `program` would load. Empty: there is none, or it has another version. */
function installedIn(program: string): string {
  try {
    const found = createRequire(program).resolve('halocksmith/package.json')
    return JSON.parse(readFileSync(found, 'utf8')).version === LIBRARY.version ? join(dirname(found), 'dist/lease') : ''
  } catch {
    return ''
  }
}
