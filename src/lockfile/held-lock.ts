/** A lock of this thread, from its acquisition until it is released or lost. */

import { dirname } from 'node:path'
import { addCleanUp, removeCleanUp } from './at-exit.js'
import type { Claim } from './claim.js'
import type { LockDirectory } from './lock-directory.js'
import { copyMetadata, createError, MIN_UPDATE_MS, type Settings } from './options.js'
import { hasCode, orNull, runAsync, runSync, type Steps, startTimer } from './steps.js'
import type { Holder } from './types.js'

/** After this many renewals, one is scheduled on the timers that this module was loaded with, so that a test's `runAllTimers()` ends. */
const MAX_FAKE_RENEWALS = 500
const initialTimers = { setTimeout, clearTimeout }

/** In the order of acquisition. One file can have several locks, with different `lockfilePath` options. */
const heldLocks = new Set<HeldLock>()

/** @throws `ENOTACQUIRED` */
export function findHeldLock(file: string, { lockfilePath }: Settings): HeldLock {
  const locks = [...heldLocks].filter((lock) => lock.file === file)
  const lock = locks.find(({ settings }) => settings.lockfilePath === lockfilePath) ?? locks.at(-1)
  if (!lock) throw createError('ENOTACQUIRED', 'Lock is not acquired/owned by you')
  return lock
}

export class HeldLock {
  readonly #claim: Claim
  readonly #directory: LockDirectory
  readonly #isSync: boolean
  #cancelRenewal: (() => void) | undefined
  #renewalCount = 0
  #renewedAtMs = Date.now()
  /** The last asynchronous operation in flight. A release must follow it, or a late renewal could touch the directory of a successor. */
  #pending: Promise<unknown> | undefined
  #hasFiles = true
  #controller: AbortController | undefined

  /** @param isSync whether the lock came from `lockSync()` */
  constructor(
    readonly file: string,
    readonly settings: Settings,
    claim: Claim,
    directory: LockDirectory,
    isSync: boolean,
  ) {
    this.#claim = claim
    this.#directory = directory
    this.#isSync = isSync
    heldLocks.add(this)
    addCleanUp(this.#onExit, dirname(directory.path))
    this.#scheduleRenewal(settings.updateMs)
  }

  get isHeld(): boolean {
    return heldLocks.has(this)
  }

  /** As it was at the acquisition. */
  get holder(): Holder {
    return this.#claim.getHolder(this.settings.metadata)
  }

  get signal(): AbortSignal {
    return this.#getController().signal
  }

  async release(fs = this.settings.fs): Promise<void> {
    this.#end()
    await this.#run(this.#release(), fs)
  }

  releaseSync(fs = this.settings.fs): void {
    this.#end()
    if (!this.#pending) runSync(this.#release(), fs)
    else this.#run(this.#release(), fs).catch((error) => process.emitWarning(error))
  }

  async setMetadata(metadata: unknown): Promise<void> {
    this.#assertHeld()
    await this.#run(this.#claim.setMetadata(copyMetadata(metadata)))
  }

  setMetadataSync(metadata: unknown): void {
    this.#assertHeld()
    runSync(this.#claim.setMetadata(copyMetadata(metadata)), this.settings.fs)
  }

  #assertHeld(): void {
    if (!this.isHeld) throw createError('ERELEASED', 'Lock is already released')
  }

  #end(): void {
    this.#assertHeld()
    heldLocks.delete(this)
    removeCleanUp(this.#onExit)
    this.#cancelRenewal?.()
  }

  /** The lock still counts as held, because libraries such as signal-exit run their callbacks even later, and these may release it. */
  readonly #onExit = (): void => {
    if (!this.#pending) runSync(orNull(this.#removeFiles()), this.settings.fs)
  }

  #run(steps: Steps<void>, fs = this.settings.fs): Promise<void> {
    // The caller may exit without awaiting a release.
    const start = () => runAsync(steps, { fs, startsSync: true })
    const running: Promise<void> = (this.#pending?.then(start, start) ?? start()).finally(() => {
      if (this.#pending === running) this.#pending = undefined
    })
    this.#pending = running
    return running
  }

  /** A holder that was blocked until its release learns of a loss only here. Without `onCompromised`, the release fails. */
  *#release(): Steps<void> {
    const loss = yield* this.#removeFiles()
    if (!loss) return

    // Applications delete the directory around a locked file before they release it. While the lease is fresh, no successor has done that.
    const isFresh = Date.now() - this.#renewedAtMs <= this.settings.staleMs
    const isHarmless = isFresh && hasCode(loss, 'ENOENT')
    const error = this.#abort(loss)
    if (isHarmless) return

    const { onCompromised } = this.settings
    if (!onCompromised) throw error
    queueMicrotask(() => onCompromised(error))
  }

  /** Returns why the lock was lost, if it was. */
  *#removeFiles(): Steps<Error | undefined> {
    if (!this.#hasFiles) return undefined
    this.#hasFiles = false
    try {
      const loss = yield* this.#directory.findLoss()
      if (!loss) yield* this.#directory.remove()
      return loss
    } finally {
      yield* this.#claim.withdraw()
    }
  }

  #scheduleRenewal(delayMs: number): void {
    const { fs } = this.settings
    // Synchronous where possible, so that `unlockSync()` finds no renewal in flight.
    const renew = () => (this.#isSync || !fs ? runSync(this.#renew(), fs) : void this.#run(this.#renew()))
    const timers = ++this.#renewalCount % MAX_FAKE_RENEWALS === 0 ? initialTimers : undefined
    if (this.isHeld) this.#cancelRenewal = startTimer(renew, delayMs, true, timers)
  }

  *#renew(): Steps<void> {
    const { updateMs, staleMs } = this.settings
    const startedAtMs = Date.now()
    try {
      const loss = yield* this.#directory.findLoss()
      if (loss) return yield* this.#lose(loss)
      yield* this.#claim.touch()
      yield* this.#directory.touch()
      this.#renewedAtMs = startedAtMs
      this.#scheduleRenewal(updateMs)
    } catch (error) {
      if (hasCode(error, 'ENOENT') || Date.now() - this.#renewedAtMs > staleMs) yield* this.#lose(error as Error)
      else this.#scheduleRenewal(MIN_UPDATE_MS)
    }
  }

  /** Withdraws the claim first, so that the callback can acquire the lock again. */
  *#lose(cause: Error): Steps<void> {
    if (!this.isHeld) return
    this.#end()
    yield* this.#claim.withdraw()
    const error = this.#abort(cause)
    const { onCompromised } = this.settings
    // Outside the steps, so that an error is an uncaught exception in both call styles.
    queueMicrotask(() => {
      if (!onCompromised) throw error
      onCompromised(error)
    })
  }

  #abort(cause: Error): Error {
    const error = Object.assign(cause, { code: 'ECOMPROMISED', file: this.file })
    this.#getController().abort(error)
    return error
  }

  /** Created on demand, because loading the class takes as long as acquiring a lock. */
  #getController(): AbortController {
    this.#controller ??= new AbortController()
    return this.#controller
  }
}
