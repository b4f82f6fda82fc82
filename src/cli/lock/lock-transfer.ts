/**
 * Keeps a lock in a folder until its command has ended, even if `halocksmith` is killed. Such a lock is free as soon as its process ends,
 * but the command works on until the guardian has ended it.
 *
 * So the lock is passed on before the command begins. From then on it lives by its lease, as on a server, and this process renews it. If
 * this process is killed, a stand-in takes the lock over, and releases it when the command has ended.
 */

import { pathToFileURL } from 'node:url'
import type { HeldLock } from '../../locks/held-lock.js'
import type { Locksmith } from '../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../options/locksmith.js'
import { parseFileUrl } from '../../store/file/url.js'
import { createKeepAliveToggle } from '../../util/process/keep-alive.js'
import { monotonicMs, setTimeout } from '../../util/time/native-timers.js'
import { printMessage } from '../output/terminal.js'

/** The guardian gets the lock in this variable of its environment, because other users can read arguments. */
export const TRANSFER_ENV_VAR = 'HALOCKSMITH_PASSED'

/** Where the lock is. */
export interface FileStoreContext {
  readonly options: Pick<LocksmithOptions, 'url' | 'prefix'>
  readonly locksmith: Locksmith
}

/** What the stand-in has to know. */
export interface TransferredLock extends Pick<FileStoreContext, 'options'> {
  /** The text that `serialize()` returned. */
  readonly lock: string
}

const LOOK_EVERY_MS = 10
/** How long to wait until the lock has a lease. Nobody who changes the folder blocks others for so long. */
const PATIENCE_MS = 5_000
/** How long a command that was stopped by Ctrl-Z keeps its lock. */
const STOPPED_MS = 86_400_000

/** Undefined: these options mean a server. */
export function getFileStoreContext({ url, prefix }: LocksmithOptions, locksmith: Locksmith): FileStoreContext | undefined {
  const path = parseFileUrl(url)
  return path === undefined ? undefined : { options: { url: pathToFileURL(path).href, prefix }, locksmith }
}

/** Unties the lock from the life of this process, and resolves when that is done. To undefined: the lock was lost before. */
export async function transferLock(lock: HeldLock, { options, locksmith }: FileStoreContext): Promise<TransferredLock | undefined> {
  const untilMs = monotonicMs() + PATIENCE_MS
  const stay = createKeepAliveToggle()
  stay(true)
  try {
    while (lock.remainingMs > 0) {
      // Again in each round: a renewal that was under way may have tied the lock to this process once more.
      const passed = { options, lock: lock.serialize() }
      if (!(await isEndless(lock, locksmith))) return passed
      if (monotonicMs() > untilMs) throw new Error(`the lock ${JSON.stringify(lock.name)} could not be given a lease`)
      await new Promise((resolve) => setTimeout(resolve, LOOK_EVERY_MS))
    }
    return undefined
  } finally {
    stay(false)
  }
}

async function isEndless({ name, fencingToken }: HeldLock, locksmith: Locksmith): Promise<boolean> {
  const { held } = await locksmith.query({ name })
  return held.some((one) => one.fencingToken === fencingToken && one.expiresInMs === Number.POSITIVE_INFINITY)
}

/** Ctrl-Z stops this process too, which then renews nothing. So it takes a long lease first. Returns the function that ends this. */
export function extendLeaseOnSuspend(lock: HeldLock): () => void {
  let isOver = false
  const stop = async (): Promise<void> => {
    await lock.extend(STOPPED_MS).catch(() => undefined)
    process.off('SIGTSTP', stop)
    // Without our handler, this signal stops the process. The kernel ignores it if there is no shell that could continue us.
    process.kill(process.pid, 'SIGTSTP')
    if (!isOver) process.on('SIGTSTP', stop)
  }
  process.on('SIGTSTP', stop)
  return () => {
    isOver = true
    process.off('SIGTSTP', stop)
  }
}

/** Releases the lock. The end of a section does not, because the lock was passed on. */
export async function releaseTransferredLock(lock: HeldLock): Promise<void> {
  try {
    await lock.release()
  } catch (error) {
    printMessage((error as Error).message)
  }
}
