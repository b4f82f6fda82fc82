/**
 * Keeps a SQLite lock held until its command has exited, even if `halocksmith` is killed. Such a lock is normally released as soon as its
 * process exits, but the command keeps running until the watchdog has terminated it.
 *
 * The lock is therefore detached from this process before the command starts. It then depends on a lease, as with a server, and this
 * process renews it. If this process is killed, `takeover-process.ts` restores the lock and releases it once the command has exited.
 */

import type { HeldLock } from '../../locks/held-lock.js'
import type { Locksmith } from '../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../options/locksmith.js'
import { ALL_STORES } from '../../store/all-stores.js'
import { resolveStoreOptions } from '../../store/factory.js'
import { withProcessAlive } from '../../util/process/keep-alive.js'
import { monotonicMs, setTimeout } from '../../util/time/native-timers.js'
import { processWarnings } from '../../warnings.js'
import { printMessage } from '../output/terminal.js'

/** Passes the serialized lock to the watchdog. It is not an argument, because other users can read arguments. */
export const TRANSFER_ENV_VAR = 'HALOCKSMITH_PASSED'

/** The SQLite store that has the lock. */
export interface FileStoreContext {
  readonly options: Pick<LocksmithOptions, 'url' | 'prefix' | 'allowUnusualNames'>
  readonly locksmith: Locksmith
}

/** The input of the takeover process. */
export interface TransferredLock extends Pick<FileStoreContext, 'options'> {
  /** The result of `serialize()`. */
  readonly lock: string
}

const POLL_INTERVAL_MS = 10
/** How long to wait for the lock to get a lease. No writer blocks the database for this long. */
const TRANSFER_TIMEOUT_MS = 5_000
/** The lease of a command that is suspended with Ctrl-Z. */
const SUSPENDED_LEASE_MS = 86_400_000

/** Returns undefined unless the store's locks end with their process. */
export function getFileStoreContext(options: LocksmithOptions, locksmith: Locksmith): FileStoreContext | undefined {
  const { provider, settings } = resolveStoreOptions(ALL_STORES, options, processWarnings)
  if (provider.getTransferUrl === undefined) return undefined

  // The names have been accepted, but the absolute URL also contains the working directory, which may have any name.
  return { options: { url: provider.getTransferUrl(settings), prefix: options.prefix, allowUnusualNames: true }, locksmith }
}

/** Detaches the lock from this process, and waits until the store has recorded that. Resolves to undefined if the lock is lost first. */
export function transferLock(lock: HeldLock, { options, locksmith }: FileStoreContext): Promise<TransferredLock | undefined> {
  const deadlineMs = monotonicMs() + TRANSFER_TIMEOUT_MS
  return withProcessAlive(async () => {
    while (lock.remainingMs > 0) {
      // Serialize on every iteration: a renewal that was in flight may have bound the lock to this process again.
      const transferred = { options, lock: lock.serialize() }
      if (!(await isBoundToProcess(lock, locksmith))) return transferred
      if (monotonicMs() > deadlineMs) throw new Error(`timed out setting a lease on lock ${JSON.stringify(lock.name)}`)
      await new Promise((resolve) => setTimeout(resolve, POLL_INTERVAL_MS))
    }
    return undefined
  })
}

async function isBoundToProcess({ name, fencingToken }: HeldLock, locksmith: Locksmith): Promise<boolean> {
  const { held } = await locksmith.query({ name })
  return held.some((holder) => holder.fencingToken === fencingToken && holder.expiresInMs === Number.POSITIVE_INFINITY)
}

/** Extends the lease before Ctrl-Z suspends this process, which cannot renew while suspended. Returns a function that uninstalls this. */
export function extendLeaseOnSuspend(lock: HeldLock): () => void {
  let isUninstalled = false
  const onSuspend = async (): Promise<void> => {
    await lock.extend(SUSPENDED_LEASE_MS).catch(() => undefined)
    process.off('SIGTSTP', onSuspend)
    // With the handler removed, the signal suspends this process. The kernel discards it if no shell could resume the process.
    process.kill(process.pid, 'SIGTSTP')
    if (!isUninstalled) process.on('SIGTSTP', onSuspend)
  }
  process.on('SIGTSTP', onSuspend)
  return () => {
    isUninstalled = true
    process.off('SIGTSTP', onSuspend)
  }
}

/** Releases a transferred lock, which is not released automatically when its callback returns. */
export async function releaseTransferredLock(lock: HeldLock): Promise<void> {
  try {
    await lock.release()
  } catch (error) {
    printMessage((error as Error).message)
  }
}
