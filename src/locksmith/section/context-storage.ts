/**
 * The storage of the lock context, which is enabled only while a lock can enclose a claim. Before Node.js 24, an enabled storage turns on
 * promise hooks, which make every `await` of the process several times as slow. `run()` enables it, and this module disables it again.
 *
 * Work that outlives its section may then lose its context. That changes nothing, because a released or transferred lock encloses no claim.
 */

import { AsyncLocalStorage } from 'node:async_hooks'
import { runOutsideContext } from '../../util/async/context.js'
import { IS_NODE } from '../../util/runtime.js'
import { monotonicMs, setTimeout } from '../../util/time/native-timers.js'

export const contextStorage = new AsyncLocalStorage<unknown>()

/** Switching the hooks off and on adds a tenth to the CPU time of a cycle, so a process that locks often does it at most this often. */
const MIN_DISABLE_INTERVAL_MS = 1_000

/** The calls of {@link retainContextStorage} that have not been released. */
let retainCount = 0
let disabledAtMs = Number.NEGATIVE_INFINITY
let isDisableScheduled = false

// With `--no-async-context-frame`, Node.js 24 enables a storage in its constructor.
if (usesPromiseHooks()) contextStorage.disable()

/** Keeps the storage from being disabled until {@link releaseContextStorage}. Call it before running work in a lock context. */
export function retainContextStorage(): void {
  retainCount++
}

export function releaseContextStorage(): void {
  retainCount--
  if (isDisableScheduled || !canDisable()) return

  const wasDisabledRecently = monotonicMs() - disabledAtMs < MIN_DISABLE_INTERVAL_MS
  if (wasDisabledRecently) {
    scheduleDisable()
  } else {
    disable()
  }
}

/** The timer is native and unreferenced, so it neither shows in a test's fake timers nor keeps the process alive. */
function scheduleDisable(): void {
  isDisableScheduled = true
  const onTimeout = () => {
    isDisableScheduled = false
    if (canDisable()) disable()
  }
  runOutsideContext(() => setTimeout(onTimeout, MIN_DISABLE_INTERVAL_MS).unref())
}

function canDisable(): boolean {
  return retainCount === 0 && usesPromiseHooks()
}

function disable(): void {
  contextStorage.disable()
  disabledAtMs = monotonicMs()
}

/** Only the implementation with promise hooks has the property `enabled`. The others gain nothing from `disable()`, and some reject it. */
function usesPromiseHooks(): boolean {
  return IS_NODE && Reflect.get(contextStorage, 'enabled') === true
}
