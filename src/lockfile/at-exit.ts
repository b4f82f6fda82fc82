/**
 * Cleans up after all `exit` listeners of the application, which may still rely on their locks. If one of them would run later, nothing is
 * cleaned up, and the locks are recovered as after a crash.
 *
 * A signal ends the process without that event. In a directory with the sticky bit, other users cannot recover the lock then. After its first
 * lock there, this module therefore listens for signals, but only while the application does not: a listener that counts the others, or waits
 * for the default action, then behaves as it would without this module. Elsewhere it does not, because a listener delays each signal.
 */

import fs from 'node:fs'
import { setImmediate as currentSetImmediate } from 'node:timers'
import { attempt } from './liveness.js'

/** Marks the listeners of all copies of this module, which would otherwise compete for the last position. */
const OWN_LISTENER = Symbol.for('halocksmith.lockfile.exit')

const SIGNAL_NUMBERS = { SIGHUP: 1, SIGINT: 2, SIGTERM: 15 }
type Signal = keyof typeof SIGNAL_NUMBERS
/** Windows cannot raise a signal again, and other runtimes do not report their signal listeners reliably. */
const handlesSignals = process.platform !== 'win32' && !process.versions.deno && !process.versions.bun
const SIGNALS = handlesSignals ? (Object.keys(SIGNAL_NUMBERS) as Signal[]) : []

/** Copied, because fake timers may replace it later. */
const setImmediate = currentSetImmediate

const STICKY_BIT = 0o1000

const cleanUps = new Set<() => void>()
/** It stays set, because a pending signal would be lost with its listener. */
let isListening = false
/** Saves a system call for each further lock there. */
let lastOrdinaryDirectory: string | undefined

/** @param directory where the lock's files are */
export function addCleanUp(cleanUp: () => void, directory: string): void {
  if (cleanUps.size === 0) process.on('exit', onExit).on('newListener', keepExitListenerLast)
  cleanUps.add(cleanUp)
  if (isListening || !isSticky(directory)) return

  isListening = true
  updateSignalListeners()
  // An event loop that has run out of work would not deliver a signal that arrived during synchronous code.
  process.on('newListener', onNewListener).on('removeListener', onRemoveListener).once('beforeExit', deliverPendingSignals)
}

export function removeCleanUp(cleanUp: () => void): void {
  if (cleanUps.delete(cleanUp) && cleanUps.size === 0) process.off('exit', onExit).off('newListener', keepExitListenerLast)
}

function isSticky(directory: string): boolean {
  if (directory === lastOrdinaryDirectory) return false
  const { result: mode = 0 } = attempt(() => fs.statSync(directory).mode)
  if ((mode & STICKY_BIT) === 0) lastOrdinaryDirectory = directory
  return (mode & STICKY_BIT) !== 0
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
    // After `process.emit()`, there may be no signal, or a new listener of the application.
    if (!SIGNALS.includes(signal as Signal) || !process.listeners(signal).every(isOwn)) return
    for (const cleanUp of cleanUps) cleanUp()
    isListening = false
    updateSignalListeners()
    // Another copy of this module has yet to clean up.
    if (process.listenerCount(signal) > 0) return

    process.kill(process.pid, signal)
    // Process 1 of a container survives that, and must not continue without its locks.
    process.exit(128 + SIGNAL_NUMBERS[signal as Signal])
  },
  { [OWN_LISTENER]: true },
)

function keepExitListenerLast(event: string | symbol, listener: object): void {
  // The listener is added after this event.
  if (event === 'exit' && !isOwn(listener)) queueMicrotask(() => cleanUps.size > 0 && process.off('exit', onExit).on('exit', onExit))
}

function onNewListener(event: string | symbol, listener: object): void {
  if (!isOwn(listener) && SIGNALS.includes(event as Signal)) queueMicrotask(updateSignalListeners)
}

function onRemoveListener(event: string | symbol, listener: object): void {
  if (isOwn(listener) || !SIGNALS.includes(event as Signal)) return
  updateSignalListeners()
  // Its owner may raise the signal next, to end the process.
  deliverPendingSignals()
}

function updateSignalListeners(): void {
  for (const signal of SIGNALS) {
    const listeners: object[] = process.listeners(signal)
    const shouldListen = isListening && listeners.every(isOwn)
    if (!shouldListen) process.off(signal, onSignal)
    else if (!listeners.includes(onSignal)) process.on(signal, onSignal)
  }
}

/** Keeps the process alive until the event loop has polled, which it always does between two immediates. */
function deliverPendingSignals(): void {
  setImmediate(() => setImmediate(() => {}))
}
