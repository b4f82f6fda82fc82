/** Acquires and inspects a lock, which consists of a claim and a lock directory. */

import { resolve } from 'node:path'
import { Claim } from './claim.js'
import { HeldLock } from './held-lock.js'
import { LockDirectory } from './lock-directory.js'
import { createError, type Settings } from './options.js'
import { call, hasCode, orNull, type Steps } from './steps.js'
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
  const { claim, directory } = getParts(file, settings)
  const createLockedError = (holder: Holder) => createError('ELOCKED', 'Lock file is already being held', { file, holder })
  const holder = yield* claim.tryCreate(settings.metadata)
  if (holder !== null) throw createLockedError(holder)
  try {
    if (!(yield* directory.tryCreate())) throw createLockedError({})
    if (settings.signal?.aborted) yield* directory.remove()
    throwIfAborted(settings.signal)
  } catch (error) {
    yield* orNull(claim.withdraw())
    throw error
  }
  return new HeldLock(file, settings, claim, directory, isSync)
}

export function* findHolder(path: string, settings: Settings): Steps<Holder | null> {
  const { claim, directory } = getParts(yield* resolveFile(path, settings), settings)
  return (yield* claim.findHolder()) ?? ((yield* directory.getStatus()) === 'held' ? {} : null)
}

function getParts(file: string, { lockfilePath = `${file}.lock`, staleMs }: Settings): { claim: Claim; directory: LockDirectory } {
  return { claim: new Claim(lockfilePath, staleMs), directory: new LockDirectory(lockfilePath, staleMs) }
}

function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted) throw signal.reason
}
