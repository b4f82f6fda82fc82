/**
 * A mutex beside a file, with the API and the lock directory of proper-lockfile. It uses no other part of the package.
 *
 * `require('halocksmith/lockfile')` and the default export are {@link lock}, with all functions as its properties.
 *
 * The classes have `#` members, whose names a minifier can shorten.
 */

import { acquire, findHolder, resolveFile } from './acquire.js'
import { findHeldLock, type HeldLock } from './held-lock.js'
import { resolveOptions } from './options.js'
import { runAsync, runSync } from './steps.js'
import type { CheckOptions, Holder, LockOptions, Release, ReleaseSync, UnlockOptions } from './types.js'

export type { CheckOptions, Holder, LockOptions, Release, ReleaseSync, RetryOptions, UnlockOptions } from './types.js'

/**
 * Locks a file or directory, and resolves to a function that releases the lock. By default, it does not wait.
 *
 * @throws `ELOCKED`, with the properties `file` and `holder`, if the lock is held
 * @example
 * import lockfile from 'halocksmith/lockfile'
 *
 * await using release = await lockfile.lock('config.json', { waitMs: 5_000 })
 */
export async function lock(file: string, options?: LockOptions): Promise<Release> {
  const settings = resolveOptions(file, options)
  const held = await runAsync(acquire(file, settings, false), settings)
  return createRelease(() => held.release(), held, {
    setMetadata: (metadata: unknown) => held.setMetadata(metadata),
    [Symbol.asyncDispose]: async () => (held.isHeld ? held.release() : undefined),
  })
}

/** The synchronous form of {@link lock}. With `waitMs`, it blocks the thread. @throws `ELOCKED`, or `ESYNC` if `retries` is set */
export function lockSync(file: string, options?: LockOptions): ReleaseSync {
  const settings = resolveOptions(file, options, true)
  const held = runSync(acquire(file, settings, true), settings.fs)
  return createRelease(() => held.releaseSync(), held, {
    setMetadata: (metadata: unknown) => held.setMetadataSync(metadata),
    [Symbol.dispose]: () => (held.isHeld ? held.releaseSync() : undefined),
  })
}

/** Releases this thread's lock on a file. @throws `ENOTACQUIRED` if it has none */
export async function unlock(file: string, options?: UnlockOptions): Promise<void> {
  const settings = resolveOptions(file, options)
  await findHeldLock(await runAsync(resolveFile(file, settings), settings), settings).release(settings.fs)
}

/** The synchronous form of {@link unlock}. */
export function unlockSync(file: string, options?: UnlockOptions): void {
  const settings = resolveOptions(file, options)
  findHeldLock(runSync(resolveFile(file, settings), settings.fs), settings).releaseSync(settings.fs)
}

/** Resolves to the holder of a file's lock, or to null if the lock is free. Writes nothing. */
export async function getHolder(file: string, options?: CheckOptions): Promise<Holder | null> {
  const settings = resolveOptions(file, options)
  return runAsync(findHolder(file, settings), settings)
}

/** The synchronous form of {@link getHolder}. */
export function getHolderSync(file: string, options?: CheckOptions): Holder | null {
  const settings = resolveOptions(file, options)
  return runSync(findHolder(file, settings), settings.fs)
}

/** Resolves to whether a file is locked. Writes nothing. */
export async function check(file: string, options?: CheckOptions): Promise<boolean> {
  return (await getHolder(file, options)) !== null
}

/** The synchronous form of {@link check}. */
export function checkSync(file: string, options?: CheckOptions): boolean {
  return getHolderSync(file, options) !== null
}

function createRelease<Fn extends object, Methods>(release: Fn, held: HeldLock, methods: Methods): Fn & Methods & Pick<Release, 'signal'> {
  return Object.assign(Object.defineProperty(release, 'signal', { get: () => held.signal }) as Fn & Pick<Release, 'signal'>, methods)
}

/** @alias */
export default lock
