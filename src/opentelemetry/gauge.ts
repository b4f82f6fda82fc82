import type { ObservableGauge, ObservableResult } from '@opentelemetry/api'
import { queueMicrotask } from '../util/time/native-timers.js'

/**
 * Lets an SDK read the values of a gauge until the function that is returned is called, and once more after that. An SDK goes on to show
 * the last values that it has read, so they must be those of the end, or an alert would never stop.
 */
export function observeGauge(gauge: ObservableGauge, observe: (result: ObservableResult) => void): () => void {
  let stopped = false
  const callback = (result: ObservableResult): void => {
    observe(result)
    // Later, because the SDK is iterating over its callbacks now.
    if (stopped) queueMicrotask(() => gauge.removeCallback(callback))
  }
  gauge.addCallback(callback)
  return () => {
    stopped = true
  }
}
