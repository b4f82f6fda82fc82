// @ts-check
/** Measures a process's resources, to detect leaks. Plain JavaScript, so that the child processes of tests can also use it. */

import { createHook } from 'node:async_hooks'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

/** Counts by kind, such as `{ Timeout: 1, TCPSocketWrap: 2 }`. @typedef {Readonly<Record<string, number>>} Counts */

/** The kinds that are destroyed explicitly, unlike promises, which are destroyed by garbage collection. */
const TRACKED = new Set(['Timeout', 'Immediate', 'TCPSERVERWRAP', 'TCPWRAP', 'PIPEWRAP', 'PROCESSWRAP', 'FSEVENTWRAP', 'MESSAGEPORT'])

/**
 * Counts the resources created since tracking began and not yet destroyed, whether or not they keep the process alive.
 *
 * @typedef {object} ResourceTracker
 * @property {() => Counts} alive by async_hooks type: `Timeout`, `TCPWRAP` (a socket), `TCPSERVERWRAP`, …
 * @property {(kind: string) => string[]} origins the stack traces that created the live resources, for failure messages
 * @property {() => void} stop
 */

/**
 * Also tracks unref'd timers, which all of the library's timers are. Slow, so do not use it in a benchmark.
 *
 * @param {{ origins?: boolean }} [options] `origins: false` omits the stack traces, which is faster
 * @returns {ResourceTracker}
 */
export function trackResources({ origins = true } = {}) {
  /** @type {Map<number, { kind: string, stack: string }>} */
  const resources = new Map()
  const hook = createHook({
    init(id, kind) {
      if (TRACKED.has(kind)) resources.set(id, { kind, stack: origins ? (new Error('created here').stack ?? '') : '' })
    },
    destroy(id) {
      resources.delete(id)
    },
  }).enable()
  return {
    alive: () => countBy([...resources.values()], ({ kind }) => kind),
    origins: (kind) => [...resources.values()].filter((resource) => resource.kind === kind).map(({ stack }) => stack),
    stop: () => void hook.disable(),
  }
}

/**
 * Counts an emitter's listeners by event, for comparing before and after.
 *
 * @param {import('node:events').EventEmitter} emitter
 * @returns {Counts}
 */
export function listenerCounts(emitter) {
  return Object.fromEntries(emitter.eventNames().map((name) => [String(name), emitter.listenerCount(name)]))
}

/** Returns the heap usage in bytes after a full garbage collection. */
export function heapUsedAfterGc() {
  // Set here so that the flag is not needed on the command line.
  setFlagsFromString('--expose-gc')
  /** @type {() => void} */
  const collect = runInNewContext('gc')
  // The second run collects what the first run's finalizers released.
  collect()
  collect()
  return process.memoryUsage().heapUsed
}

/**
 * @template T
 * @param {readonly T[]} items
 * @param {(item: T) => string} getKind
 * @returns {Counts}
 */
export function countBy(items, getKind) {
  /** @type {Record<string, number>} */
  const counts = {}
  for (const item of items) counts[getKind(item)] = (counts[getKind(item)] ?? 0) + 1
  return counts
}
