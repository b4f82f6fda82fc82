/** Acquires and checks a lock, which consists of a lock directory and, where possible, a claim. */

import { resolve } from 'node:path'
import { Claim } from './claim.js'
import { HeldLock } from './held-lock.js'
import { inspect } from './inspect.js'
import { LockDirectory } from './lock-directory.js'
import { createError, type Settings } from './options.js'
import { call, hasCode, retryOnce, type Steps } from './steps.js'
import type { Holder } from './types.js'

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
      return yield* acquireOnce(file, settings, isSync)
    } catch (error) {
      throwIfAborted(signal)
      const delayMs = getDelayMs(index, hasCode(error, 'ELOCKED'))
      if (delayMs === undefined) throw error
      yield delayMs
    }
  }
}

function* acquireOnce(file: string, settings: Settings, isSync: boolean): Steps<HeldLock> {
  const directory = getDirectory(file, settings)
  const claim = new Claim(directory)
  const createLockedError = (holder: Holder) => createError('ELOCKED', 'Lock file is already being held', { file, holder })
  try {
    const holder = yield* claim.tryPublish(settings.metadata)
    if (holder) throw createLockedError(holder)
    if (!(yield* directory.tryCreate(claim))) throw createLockedError({})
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
  return (yield* retryOnce(() => inspect(directory))).holder
}

function getDirectory(file: string, { lockfilePath = `${file}.lock`, staleMs }: Settings): LockDirectory {
  return new LockDirectory(lockfilePath, staleMs)
}

function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted) throw signal.reason
}
