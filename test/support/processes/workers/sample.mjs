// @ts-check
/** Samples a process's resource usage, to detect leaks in runs that last hours. */
import { heapUsedAfterGc, listenerCounts, trackResources } from '../../util/resources.mjs'

/** @returns {() => Record<string, number>} takes a sample, whose keys include their unit */
export function startSampling() {
  const tracker = trackResources({ origins: false })
  return () => {
    const heapMb = heapUsedAfterGc() / 2 ** 20
    const { Timeout: timers = 0, TCPWRAP: sockets = 0 } = tracker.alive()
    const listeners = Object.values(listenerCounts(process)).reduce((sum, count) => sum + count, 0)
    return { heapMb, timers, sockets, listeners }
  }
}
