/** Listens to callers' signals, with one listener for each signal however many claims use it: Node warns of more than ten. */

import { AbortController } from '../time/native-timers.js'

const waiting = new WeakMap<AbortSignal, Set<() => void>>()

/** Calls `abort` once when the signal aborts. The function that is returned prevents that, and may always be called. */
export function addAbortListener(signal: AbortSignal, abort: () => void): () => void {
  const present = waiting.get(signal)
  if (present !== undefined) present.add(abort)
  else listen(signal, abort)
  return () => {
    const calls = waiting.get(signal)
    if (!calls?.delete(abort) || calls.size > 0) return
    waiting.delete(signal)
    signal.removeEventListener('abort', onAbort)
  }
}

/** The reason of an aborted signal. Those of older browser environments have none, so they get the usual one. */
export function getAbortReason(signal: AbortSignal): unknown {
  if (signal.reason !== undefined) return signal.reason
  const usual = new AbortController()
  usual.abort()
  return usual.signal.reason
}

function listen(signal: AbortSignal, abort: () => void): void {
  waiting.set(signal, new Set([abort]))
  signal.addEventListener('abort', onAbort, { once: true })
}

function onAbort(this: AbortSignal): void {
  const calls = waiting.get(this)
  waiting.delete(this)
  for (const call of calls ?? []) call()
}
