/** Runs a workflow as an engine does: each step at least once, in any process. An attempt that has timed out goes on beside the next one. */

import type { HeldLock } from '../../../src/index.js'
import { type LockRequest, NEVER, type Run } from '../history.js'
import type { Application } from './application.js'
import { APPLICATION_ERROR, Holder } from './holder.js'
import { selectMutex, selectNames, selectReadWrite, selectSemaphore, type Target } from './operations.js'
import { createOptions } from './options.js'

const MAX_ATTEMPTS = 4
/** The last step fails for as long as an attempt of its run waits for the lock. */
const MAX_RELEASE_ATTEMPTS = 12
/** An engine may tell an attempt of its timeout only with a later heartbeat. */
const MAX_ABORT_DELAY_MS = 30_000
/** A step that keeps working outlasts several checks of its handle. */
const MAX_LINGER_MS = 12_000

/** Resolves to whether the attempt has succeeded. */
type Step = (worker: Application, signal: AbortSignal | undefined) => Promise<boolean>

export class Workflow {
  private readonly run: Run
  private readonly select: (worker: Application, names: readonly string[]) => Target
  private readonly timeoutMs: number
  private readonly attempts: { readonly worker: Application; isDone: boolean }[] = []

  /**
   * @param engine the process that schedules the steps. If it is killed, the run is abandoned
   * @param mutex replaces a random lock and lease, for a workload that schedules the steps itself
   */
  constructor(
    private readonly engine: Application,
    mutex?: { readonly name: string; readonly ttlMs: number },
  ) {
    const { dice, scenario, deployment } = engine
    const { runs } = deployment.history
    const [permits, mode] = [dice.pick([1, 2, 3]), dice.pick(['read', 'read', 'write'] as const)]
    const type = mutex
      ? 'mutex'
      : dice.pickWeighted({ mutex: 3, severalNames: 3, readWrite: 2, semaphore: scenario.store === 'quorum' ? 0 : 2 })
    this.select = (worker, names) => {
      if (type === 'semaphore') return selectSemaphore(worker, permits)
      if (type === 'readWrite') return selectReadWrite(worker, mode, names[0])
      return names.length === 1 ? selectMutex(worker, names[0]) : selectNames(worker, [...names])
    }
    const { names, share } = type === 'severalNames' ? selectNames(engine) : this.select(engine, [mutex?.name ?? dice.pick(scenario.names)])
    const ttlMs = mutex?.ttlMs ?? dice.pick(scenario.leasesMs)
    const longestLeaseMs = engine.uses('extend', 0.5) ? 2 * ttlMs : ttlMs
    const isIdempotent = dice.chance(0.8)
    this.run = {
      owner: `run ${runs.length}`,
      names,
      share,
      ttlMs,
      longestLeaseMs,
      isIdempotent,
      startMs: engine.process.nowMs,
      ...createRecords(),
    }
    this.timeoutMs = dice.logUniform(100, 8_000)
    runs.push(this.run)
  }

  async execute(): Promise<void> {
    const { engine, run } = this
    const { dice, process } = engine
    // A canceled run goes on to its last step, without waiting for the current attempt.
    const acquire = (names: readonly string[]) =>
      this.retry((worker, signal) => this.acquire(worker, names, signal), dice.chance(0.25) ? 1 : MAX_ATTEMPTS)
    const firstNames = run.isIdempotent && dice.chance(0.5) ? [dice.pick(run.names)] : run.names
    const acquireChance = firstNames.length < run.names.length ? 0.9 : 0.4
    let isHeld = await acquire(firstNames)
    for (let stepCount = dice.intInRange([0, 2]); isHeld && stepCount > 0; stepCount--) {
      await process.sleep(dice.logUniform(0.1, Math.min(1.2 * run.ttlMs, 3_000)))
      if (dice.chance(acquireChance)) isHeld = await acquire(run.names)
      else await this.retry((worker) => this.resume(worker))
    }
    run.lastStepAtMs = process.nowMs
    const isRepeated = run.isIdempotent && dice.chance(0.5)
    if (!(await this.retry((worker) => this.release(worker, isRepeated), MAX_RELEASE_ATTEMPTS)) || !run.isIdempotent) return
    while (this.attempts.some(({ worker, isDone }) => !isDone && worker.process.isAlive)) await process.sleep(500)
    if (engine.isRunning) await this.findRemains()
  }

  /** Resolves to whether an attempt has succeeded in time. The results of earlier attempts are ignored. */
  private async retry(step: Step, maxCount = MAX_ATTEMPTS): Promise<boolean> {
    const { dice, process, deployment } = this.engine
    for (let count = 0; count < maxCount; count++) {
      const previous = this.attempts.at(-1)?.worker
      const worker = previous?.isRunning && dice.chance(0.3) ? previous : dice.pick(deployment.applications.filter((one) => one.isRunning))
      if (worker === undefined) return false
      if (await this.attempt(worker, step, this.timeoutMs * 2 ** Math.min(count, MAX_ATTEMPTS - 1))) return true
      await process.sleep(count < MAX_ATTEMPTS ? dice.logUniform(0.1, 500) : dice.between(500, 3_000))
    }
    return false
  }

  private attempt(worker: Application, step: Step, timeoutMs: number): Promise<boolean> {
    const { dice, process, deployment } = this.engine
    const attempt = { worker, isDone: false }
    const controller = dice.chance(0.5) ? new AbortController() : undefined
    const timeoutAtMs = process.nowMs + timeoutMs
    this.attempts.push(attempt)
    return new Promise((resolve) => {
      process.at(timeoutAtMs, () => resolve(false))
      worker.process.at(
        timeoutAtMs + dice.logUniform(0.1, MAX_ABORT_DELAY_MS),
        () => attempt.isDone || controller?.abort(APPLICATION_ERROR),
      )
      worker.spawn(process.nowMs + dice.logUniform(0.1, 100), async () => {
        deployment.disturb(worker)
        const hasSucceeded = await step(worker, controller?.signal)
        attempt.isDone = true
        // A result can be lost, so that a step is repeated although it has succeeded.
        if (dice.chance(0.9)) process.at(worker.process.nowMs, () => resolve(hasSucceeded))
      })
    })
  }

  /** Without `idempotent`, a repeated step can only try to restore the lock first. */
  async acquire(worker: Application, names = this.run.names, signal?: AbortSignal): Promise<boolean> {
    const { owner, ttlMs, share, isIdempotent, requests } = this.run
    let holder = isIdempotent || requests.length === 0 ? undefined : await this.restore(worker, names[0] as string)
    if (holder === undefined) {
      const { waitMs, priority, metadata } = createOptions(worker, worker.uses('try'))
      const options = { owner, ttlMs, waitMs, signal, priority, metadata, autoExtend: false, ...(isIdempotent && { idempotent: true }) }
      const { lock, extraOptions } = this.select(worker, names)
      const method = waitMs === 0 && worker.dice.chance(0.8) ? 'tryAcquire' : 'acquire'
      await worker.request(method, names, share, options, async (request) => {
        holder = await this.start(worker, request, () => lock[method]({ ...options, ...extraOptions }))
      })
    }
    if (holder !== undefined) await this.work(worker, holder)
    return holder !== undefined
  }

  async resume(worker: Application): Promise<boolean> {
    const holder = await this.restore(worker, worker.dice.pick(this.run.names))
    if (holder !== undefined) await this.work(worker, holder)
    return holder !== undefined || worker.dice.chance(0.5)
  }

  /** The last step succeeds if the owner holds none of the names afterward. If `isRepeated`, it goes on until it finds none. */
  async release(worker: Application, isRepeated: boolean): Promise<boolean> {
    const { names, releases } = this.run
    const startMs = worker.process.nowMs
    this.run.lastStepAtMs = Math.min(this.run.lastStepAtMs, startMs)
    let isFound = false
    const releaseName = async (name: string) => {
      let error: LockRequest['error']
      const holder = await this.restore(worker, name, (request) => (error = request.error))
      if (holder === undefined) return error?.code === 'LOCK_LOST'
      isFound = true
      const call = { ...holder.createRelease(), hold: holder.hold }
      releases.push(call)
      return (await holder.release(call))?.released === true
    }
    if ((await Promise.all(names.map(releaseName))).includes(false)) return false
    if (!isFound) this.run.foundEmptyAtMs = startMs
    return isFound && isRepeated ? this.release(worker, true) : true
  }

  /** Only a lock that belongs to its owner can be restored. */
  private async findRemains(): Promise<void> {
    const { engine, run } = this
    const isHeld = async (name: string) => {
      const snapshot = await engine.call('query', [name], () => engine.locksmith.query({ name }))
      return snapshot?.held.some(({ owner }) => owner === run.owner)
    }
    await engine.process.sleep(1_000)
    for (const name of run.names) {
      const atMs = engine.process.nowMs
      const isListed = await isHeld(name)
      if (isListed === false) run.remains.push({ name, atMs, untilMs: engine.process.nowMs, kind: 'nothing' })
      if (!isListed) continue
      const holder = await this.restore(engine, name)
      holder?.finish()
      // A lock of either kind may have expired since the query.
      const kind = holder !== undefined ? 'committed' : (await isHeld(name)) ? 'provisional' : 'unknown'
      run.remains.push({ name, atMs, untilMs: engine.process.nowMs, kind })
    }
  }

  private async restore(worker: Application, name: string, onSettled?: (request: LockRequest) => void): Promise<Holder | undefined> {
    const { owner, ttlMs, share } = this.run
    let [holder, restoring] = [undefined as Holder | undefined, undefined as LockRequest | undefined]
    await worker.request('restore', [name], share, { owner, ttlMs, waitMs: 0, autoExtend: false }, async (request) => {
      restoring = request
      holder = await this.start(worker, request, () => worker.locksmith.restore({ name, owner }))
    })
    onSettled?.(restoring as LockRequest)
    return holder
  }

  private async start(worker: Application, request: LockRequest, getLock: () => Promise<HeldLock | null>): Promise<Holder | undefined> {
    request.run = this.run
    this.run.requests.push(request)
    const lock = await getLock()
    return lock === null ? undefined : new Holder(worker, request, lock)
  }

  /** Some steps report their result, and go on using the lock until its signal aborts. */
  private async work(worker: Application, holder: Holder): Promise<void> {
    const { dice, process } = worker
    const { ttlMs, longestLeaseMs } = this.run
    if (longestLeaseMs > ttlMs && dice.chance(0.5)) await holder.extend(Math.ceil(longestLeaseMs * dice.between(0.25, 1)))
    if (dice.chance(0.7)) await holder.workInSteps(1, dice.logUniform(0.1, Math.min(ttlMs, 2_000)))
    if (dice.chance(0.5)) return holder.finish()
    worker.spawn(process.nowMs, () => holder.workInSteps(2, dice.between(0, MAX_LINGER_MS / 2)).then(() => holder.finish()))
  }
}

function createRecords() {
  return { requests: [], releases: [], remains: [], lastStepAtMs: NEVER }
}
