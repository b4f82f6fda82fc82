/**
 * Cleans up after all `exit` listeners of the application, which may still rely on their locks. If one of them would run later, nothing is
 * cleaned up, and the locks are recovered as after a crash.
 *
 * A signal ends the process without that event. This module therefore listens for it, but only while the application does not: a listener
 * that counts the others, or waits for the default action, then behaves as it would without this module.
 */

import { setImmediate as currentSetImmediate } from 'node:timers'

/** Marks the listeners of all copies of this module, which would otherwise compete for the last position. */
const OWN_LISTENER = Symbol.for('halocksmith.lockfile.exit')

const SIGNAL_NUMBERS = { SIGHUP: 1, SIGINT: 2, SIGTERM: 15 }
type Signal = keyof typeof SIGNAL_NUMBERS
/** Windows cannot raise a signal again, and other runtimes do not report their signal listeners reliably. */
const handlesSignals = process.platform !== 'win32' && !process.versions.deno && !process.versions.bun
const SIGNALS = handlesSignals ? (Object.keys(SIGNAL_NUMBERS) as Signal[]) : []

/** Copied, because fake timers may replace it later. */
const setImmediate = currentSetImmediate

const cleanUps = new Set<() => void>()
let isListening = false
let isStopScheduled = false

export function addCleanUp(cleanUp: () => void): void {
  if (cleanUps.size === 0) process.on('exit', onExit)
  cleanUps.add(cleanUp)
  if (isListening) return

  isListening = true
  updateSignalListeners()
  process.on('newListener', onNewListener).on('removeListener', onRemoveListener)
}

export function removeCleanUp(cleanUp: () => void): void {
  if (!cleanUps.delete(cleanUp) || cleanUps.size > 0) return
  process.off('exit', onExit)
  if (isStopScheduled) return

  // A signal that arrived during synchronous code would be lost with its listener.
  isStopScheduled = true
  afterPendingSignals(() => {
    isStopScheduled = false
    if (cleanUps.size === 0) stopListening()
  })
}

const isOwn = (listener: object): boolean => OWN_LISTENER in listener

const onExit = Object.assign(
  (): void => {
    const listeners = process.listeners('exit')
    if (!listeners.slice(listeners.indexOf(onExit)).every(isOwn)) return
    for (const cleanUp of cleanUps) cleanUp()
  },
  { [OWN_LISTENER]: true },
)

const onSignal = Object.assign(
  (signal: NodeJS.Signals): void => {
    for (const cleanUp of cleanUps) cleanUp()
    stopListening()
    // Another copy of this module has yet to clean up.
    if (process.listenerCount(signal) > 0) return

    process.kill(process.pid, signal)
    // Process 1 of a container survives that, and must not continue without its locks.
    process.exit(128 + SIGNAL_NUMBERS[signal as Signal])
  },
  { [OWN_LISTENER]: true },
)

function onNewListener(event: string | symbol, listener: object): void {
  if (isOwn(listener)) return
  // The listener is added after this event.
  if (event === 'exit') queueMicrotask(() => cleanUps.size > 0 && process.off('exit', onExit).on('exit', onExit))
  if (SIGNALS.includes(event as Signal)) queueMicrotask(updateSignalListeners)
}

function onRemoveListener(event: string | symbol, listener: object): void {
  if (isOwn(listener) || !SIGNALS.includes(event as Signal)) return
  updateSignalListeners()
  // Its owner may raise the signal next, to end the process.
  afterPendingSignals(() => {})
}

function updateSignalListeners(): void {
  for (const signal of SIGNALS) {
    const listeners: object[] = process.listeners(signal)
    const shouldListen = isListening && listeners.every(isOwn)
    if (!shouldListen) process.off(signal, onSignal)
    else if (!listeners.includes(onSignal)) process.on(signal, onSignal)
  }
}

function stopListening(): void {
  isListening = false
  process.off('newListener', onNewListener).off('removeListener', onRemoveListener)
  updateSignalListeners()
}

/** Keeps the process alive until the event loop has polled, which it always does between two immediates. */
function afterPendingSignals(callback: () => void): void {
  setImmediate(() => setImmediate(callback))
}
