/** `lead`: a function that runs in one process at a time, and in another as soon as that one stops. */

import { LockClosedError } from '../../errors.js'
import type { SingleHeldLock } from '../../locks/held-lock.js'
import type { CriticalSection } from '../../locks/lock-definition.js'
import { EXCLUSIVE } from '../../locks/mutex.js'
import { type AcquireOptions, type ResolvedAcquireOptions, resolveAcquireOptions } from '../../options/acquire.js'
import { checkName } from '../../options/names.js'
import { addAbortListener, getAbortReason } from '../../util/async/abort.js'
import { AbortController } from '../../util/time/native-timers.js'
import type { LockManager } from '../lock-manager.js'
import { checkCallback, runSection } from '../section/run-section.js'

/** Closed locksmiths of which a call of `lead` has resolved without running. */
const ended = new WeakSet<LockManager>()

/** Resolves when `fn` has ended. Also when the locksmith is closed: it is no error if a program stops while another process leads. */
export async function lead(claims: LockManager, name: string, given: AcquireOptions | undefined, fn: CriticalSection<void>): Promise<void> {
  checkName(name)
  checkCallback(fn)
  const options = resolveAcquireOptions(given, claims.sectionDefaults)
  const leader = claims.wrapSection(EXCLUSIVE, options, fn)
  // The next call after that rejects, as all calls of a closed locksmith do: a loop around `lead` would never end otherwise.
  const isRefused = ended.has(claims)
  // Each round waits for the lock. Another one follows only if the lock was lost.
  for (;;) {
    const lock = await claims.acquireWithMode(name, EXCLUSIVE, options).catch((error) => {
      if (isRefused || !(error instanceof LockClosedError)) throw error
      ended.add(claims)
    })
    if (lock === undefined || !(await runTerm(claims, lock as SingleHeldLock, options, leader))) return
  }
}

/** Leads until `fn` has ended. True: the lock was lost, and `lead` has to wait for it again. */
async function runTerm(
  claims: LockManager,
  lock: SingleHeldLock,
  { signal }: ResolvedAcquireOptions,
  leader: CriticalSection<void>,
): Promise<boolean> {
  const stop = () => lock.requestStop('the signal that was given to lead() has aborted', getAbortReason(signal as AbortSignal))
  const stopListening = signal === undefined ? undefined : addAbortListener(signal, stop)
  if (signal?.aborted) stop()
  let wasLost = false
  try {
    await runSection(lock, leader, () => {
      wasLost = lock.state === 'lost'
      return lock.release()
    })
  } catch (error) {
    if (!wasLost && !(saysStopped(error, lock.signal) && (await isClosed(claims, lock.name)))) throw error
  } finally {
    stopListening?.()
  }
  return wasLost && !signal?.aborted
}

/** Whether an error only says that the leader was told to stop, or that its own claims were refused at the end. */
function saysStopped(error: unknown, { aborted, reason }: AbortSignal): boolean {
  if (error instanceof LockClosedError) return true
  if (!aborted || typeof error !== 'object' || error === null) return false
  // Node's functions throw an AbortError with the reason as its cause; many libraries throw one without a cause.
  return error === reason || (error as Error).cause === reason || (error as Error).name === 'AbortError'
}

/** Whether the locksmith was closed. Tries a claim with an aborted signal, which sends nothing. */
async function isClosed(claims: LockManager, name: string): Promise<boolean> {
  const givenUp = new AbortController()
  givenUp.abort()
  const refusal = await claims
    .acquireWithMode(name, EXCLUSIVE, { ...claims.sectionDefaults, signal: givenUp.signal })
    .catch((error) => error)
  return refusal instanceof LockClosedError
}
