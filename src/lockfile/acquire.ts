/** Acquires and checks a lock, which consists of a lock directory and, where possible, a claim. */

import { dirname, resolve } from 'node:path'
import { Claim } from './claim.js'
import { HeldLock } from './held-lock.js'
import { inspect } from './inspect.js'
import { LockDirectory, readStats } from './lock-directory.js'
import { createError, type Settings } from './options.js'
import { call, hasCode, retryOnce, type Steps } from './steps.js'
import type { Holder } from './types.js'

/** An asynchronous attempt in progress. It ends with the holder, or without one after an error. */
interface Attempt {
  readonly fs: Settings['fs']
  readonly ended: Promise<[holder?: Holder, isGranted?: boolean]>
}

const attempts = new Map<string, Attempt>()

export function* resolveFile(file: string, { realpath }: Settings): Steps<string> {
  return realpath ? yield* call<string>('realpath', file) : resolve(file)
}

export function* acquire(path: string, settings: Settings, isSync: boolean): Steps<HeldLock> {
  const { signal, getDelayMs } = settings
  throwIfAborted(signal)
  const file = yield* resolveFile(path, settings)
  for (let index = 0; ; index++) {
    throwIfAborted(signal)
    try {
      return yield* isSync ? acquireOnce(file, settings, true) : acquireTogether(file, settings)
    } catch (error) {
      throwIfAborted(signal)
      const delayMs = getDelayMs(index, hasCode(error, 'ELOCKED'))
      if (delayMs === undefined) throw error
      yield delayMs
    }
  }
}

/** The calls of this thread share one attempt at a time. Otherwise, they would defeat each other on the disk. */
function* acquireTogether(file: string, settings: Settings): Steps<HeldLock> {
  const { fs, staleMs } = settings
  const key = `${staleMs} ${getDirectory(file, settings).path}`
  for (let isLater = false, other = attempts.get(key); other && other.fs === fs; isLater = true, other = attempts.get(key)) {
    const [holder, isGranted] = (yield other.ended) as Awaited<Attempt['ended']>
    // An attempt that began before this call may have seen a holder that had ended by then.
    if (holder && (isGranted || isLater)) throw createLockedError(file, { ...holder })
    if (!holder) break
  }
  let end: (outcome: Awaited<Attempt['ended']>) => void = () => {}
  const attempt: Attempt = { fs, ended: new Promise((resolve) => (end = resolve)) }
  attempts.set(key, attempt)
  try {
    const held = yield* acquireOnce(file, settings, false)
    end([held.holder, true])
    return held
  } catch (error) {
    end(hasCode(error, 'ELOCKED') ? [(error as { holder: Holder }).holder] : [])
    throw error
  } finally {
    if (attempts.get(key) === attempt) attempts.delete(key)
  }
}

function* acquireOnce(file: string, settings: Settings, isSync: boolean): Steps<HeldLock> {
  const directory = getDirectory(file, settings)
  const claim = new Claim(directory)
  try {
    const holder = yield* orHeld(claim.tryPublish(settings.metadata), directory, {})
    if (holder) throw createLockedError(file, holder)
    if (!(yield* orHeld(directory.tryCreate(claim), directory, false))) throw createLockedError(file, {})
    if (settings.signal?.aborted) yield* directory.remove()
    throwIfAborted(settings.signal)
  } catch (error) {
    yield* claim.withdraw()
    throw error
  }
  return new HeldLock(file, settings, claim, directory, isSync)
}

export function* findHolder(path: string, settings: Settings): Steps<Holder | null> {
  const directory = getDirectory(yield* resolveFile(path, settings), settings)
  const inspection = retryOnce(() => inspect(directory))
  return (yield* orHeld(inspection, directory, { holder: {} })).holder
}

/**
 * Returns `held` instead of throwing `ESTALE`, which NFS reports if another client changes the lock during a call. That does not show that
 * a holder has ended. If the parent directory fails too, the export is gone, and the caller gets that error.
 */
function* orHeld<Result>(steps: Steps<Result>, directory: LockDirectory, held: Result): Steps<Result> {
  try {
    return yield* steps
  } catch (error) {
    if (!hasCode(error, 'ESTALE')) throw error
    yield* readStats(dirname(directory.path))
    return held
  }
}

function getDirectory(file: string, { lockfilePath = `${file}.lock`, staleMs }: Settings): LockDirectory {
  return new LockDirectory(lockfilePath, staleMs)
}

function createLockedError(file: string, holder: Holder): Error {
  return createError('ELOCKED', 'Lock file is already being held', { file, holder })
}

function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted) throw signal.reason
}
