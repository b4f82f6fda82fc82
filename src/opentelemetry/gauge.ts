import type { ObservableGauge, ObservableResult } from '@opentelemetry/api'
import { queueMicrotask } from '../util/time/native-timers.js'

/**
 * Observes a gauge until the returned function is called, and once more afterwards. An SDK keeps exporting the last observed values, so
 * without a final observation an alert could fire forever.
 */
export function observeGauge(gauge: ObservableGauge, observe: (result: ObservableResult) => void): () => void {
  let stopped = false
  const callback = (result: ObservableResult): void => {
    observe(result)
    // Deferred, because the SDK is iterating over its callbacks.
    if (stopped) queueMicrotask(() => gauge.removeCallback(callback))
  }
  gauge.addCallback(callback)
  return () => {
    stopped = true
  }
}
