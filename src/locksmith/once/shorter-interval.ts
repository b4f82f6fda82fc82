/**
 * Lets a scheduled job run at its own interval, although the cached result is that of a run with a longer one.
 *
 * A result with a {@link RunStamp} shows its interval, and the store tells its age. It is removed when the job is due. Any other result
 * reveals a longer interval only by its remaining time. Its run may have started a moment ago, so it is kept for one more interval.
 */

import type { CacheHit } from '../../acquire/claim.js'
import { toLockError } from '../../lease/store-errors.js'
import type { SingleHeldLock } from '../../locks/held-lock.js'
import { EXCLUSIVE } from '../../locks/mutex.js'
import { getIntervalKeepMs, isDue, outlastsInterval } from '../../options/once.js'
import { supportsConditionalForget } from '../../store/capabilities.js'
import { runOutsideContext } from '../../util/async/context.js'
import { waitAtMost } from '../../util/async/timeout.js'
import { withProcessAlive } from '../../util/process/keep-alive.js'
import type { LockManager } from '../lock-manager.js'
import { decodeRunStamp, encodeRunStamp, type RunStamp } from './result-codec.js'

/** Limits the remembered jobs, because an application may have a job for each customer. */
const MAX_JOBS = 1_000

/** A skipped call waits this long for its check, because a script closes its locksmith right afterward. */
const MAX_WAIT_MS = 2_000

/** A call of a scheduled job. */
interface Tick {
  readonly name: string
  readonly everyMs: number
  readonly tickAtMs: number
}

/** The mode of a claim that accepts a cached result instead of the lock. */
export const ONCE = Object.freeze({ ...EXCLUSIVE, acceptCachedResult: true } as const)

/** When each job's result is checked again, by interval and name. */
const nextChecks = new WeakMap<LockManager, Map<string, number>>()

/** Call it when a job has received a cached result. Resolves to true if that result no longer counts, and the job must claim again. */
export async function applyShorterInterval(manager: LockManager, tick: Tick, text: string): Promise<boolean> {
  const stamp = decodeRunStamp(text)
  if (stamp !== undefined && stamp.everyMs <= tick.everyMs) return false

  const { store } = manager.services
  const knowsAge = stamp !== undefined && store.getResultTtlMs !== undefined
  if (knowsAge && supportsConditionalForget(store)) return forgetIfDue(manager, tick, text, stamp)

  const checked = checkOnce(manager, tick, text)
  if (checked !== undefined) await withProcessAlive(() => waitAtMost(MAX_WAIT_MS, manager.clock, checked))
  return false
}

/** If another process has replaced the result meanwhile, the remaining time is not its own, but then nothing is removed. */
async function forgetIfDue(manager: LockManager, { name, everyMs, tickAtMs }: Tick, text: string, stamp: RunStamp): Promise<boolean> {
  const { services, session, clock } = manager
  session.lifecycle.beginOperation()
  try {
    const ttlMs = (await services.store.getResultTtlMs?.(name)) ?? 0
    const ageAtTickMs = stamp.lifetimeMs - ttlMs - (clock.now() - tickAtMs)
    if (!isDue(ageAtTickMs, everyMs)) return false

    await services.store.forget?.(name, text)
    return true
  } catch (error) {
    throw toLockError(error, `Failed to replace the last run of job ${JSON.stringify(name)}, which had a longer interval`, name)
  } finally {
    session.lifecycle.endOperation()
  }
}

/** Checks a result of unknown age, at most once per job and interval. Returns undefined if it is not checked now. The promise never rejects. */
function checkOnce(manager: LockManager, tick: Tick, text: string): Promise<void> | undefined {
  const nextChecksAtMs = nextChecks.get(manager) ?? new Map<string, number>()
  nextChecks.set(manager, nextChecksAtMs)
  const nowMs = manager.clock.now()
  const key = `${tick.everyMs} ${tick.name}`
  const wasChecked = nowMs < (nextChecksAtMs.get(key) ?? nowMs)
  if (wasChecked || manager.isClosed) return undefined

  nextChecksAtMs.set(key, nowMs + tick.everyMs)
  if (nextChecksAtMs.size > MAX_JOBS) {
    const oldestKey = nextChecksAtMs.keys().next().value as string
    nextChecksAtMs.delete(oldestKey)
  }

  return runOutsideContext(async () => {
    try {
      if (await hadLongerInterval(manager, tick, text)) await shortenResult(manager, tick)
    } catch {
      // The call already has its result. The next one repeats the check.
      nextChecksAtMs.delete(key)
    }
  })
}

async function hadLongerInterval({ services }: LockManager, { name, everyMs }: Tick, text: string): Promise<boolean> {
  const stamp = decodeRunStamp(text)
  if (stamp !== undefined) return stamp.everyMs > everyMs
  return outlastsInterval((await services.store.getResultTtlMs?.(name)) ?? 0, everyMs)
}

/** Stores the result again, as if this call had run the job. If the lock is busy, its holder is replacing the result already. */
async function shortenResult(manager: LockManager, tick: Tick): Promise<void> {
  const { name, everyMs, tickAtMs } = tick
  const options = { ...manager.sectionDefaults, reentrant: false, minHoldMs: 0, role: { events: 'none' } } as const
  const hooks = { onSkip: () => null }
  const readText = async (hit: SingleHeldLock | CacheHit | null): Promise<string | undefined> => {
    if (hit === null) return undefined
    if ('cachedResult' in hit) return hit.cachedResult
    await hit.release()
    return undefined
  }

  const storeAgain = async (lock: SingleHeldLock): Promise<void> => {
    // A later run may have replaced the result that the call has received. Under the lock, none can.
    const text = await manager.hold(name, ONCE, options, readText, hooks)
    if (text === undefined || !(await hadLongerInterval(manager, tick, text))) return

    const nowMs = manager.clock.now()
    const keepMs = getIntervalKeepMs(everyMs, { calledAtMs: tickAtMs, startedAtMs: nowMs, finishedAtMs: nowMs })
    const hasValue = !text.startsWith('u')
    await lock.releaseWithResult({ text: hasValue ? text : encodeRunStamp({ everyMs, lifetimeMs: keepMs }, lock.fencingToken), keepMs })

    const problem = `The job ${JSON.stringify(name)} was skipped, because its last run had a longer interval and an unknown start`
    manager.warnings.warn('ONCE_RESULT', `${problem}. From the next interval on, it runs every ${everyMs} ms`, name)
  }
  await manager.hold(
    name,
    EXCLUSIVE,
    options,
    (lock: SingleHeldLock | null) => lock && storeAgain(lock).finally(() => lock.release()),
    hooks,
  )
}
