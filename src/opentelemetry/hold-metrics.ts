/** Metrics of locks that are held. */

import type { Attributes, Meter, ObservableResult } from '@opentelemetry/api'
import { monotonicMs } from '../util/time/native-timers.js'
import { ATTR_LOCK_NAME, type AttributeResolver, LOCK_LOST, withErrorType } from './attributes.js'
import { observeGauge } from './gauge.js'
import type { TelemetryRecorder } from './recorder.js'
import { DURATION_HISTOGRAM_OPTIONS, HOLD_HISTOGRAM_OPTIONS, toSeconds } from './units.js'

/** An SDK keeps so many different sets of attributes for each metric. */
const MOST_NAMES = 2_000

interface ActiveHold {
  readonly name: string
  readonly attributes: Attributes
  readonly sinceMs: number
  /** Undefined until the first renewal. Most locks are released before. */
  renewedAtMs: number | undefined
}

export interface HoldRecorder extends TelemetryRecorder {
  /** By claim id. */
  readonly held: ReadonlyMap<string, ActiveHold>
}

/** @param before the locks that are held already */
export function createHoldRecorder(meter: Meter, attributesOf: AttributeResolver, before: HoldRecorder['held'] = new Map()): HoldRecorder {
  const duration = meter.createHistogram('halocksmith.hold.duration', {
    ...HOLD_HISTOGRAM_OPTIONS,
    description: 'Time from the grant of a lock to its release or loss',
  })
  const losses = meter.createCounter('halocksmith.losses', { unit: '{loss}', description: 'Locks that were lost while they were held' })
  const holders = meter.createUpDownCounter('halocksmith.holder.count', { unit: '{holder}', description: 'Locks that this process holds' })

  const held = new Map<string, ActiveHold>()
  const begin = (id: string, name: string, sinceMs: number, renewedAtMs?: number): void => {
    const attributes = attributesOf(name)
    held.set(id, { name, attributes, sinceMs, renewedAtMs })
    holders.add(1, attributes)
    // A counter must begin with 0, or Prometheus does not see its first increase.
    losses.add(0, attributes)
  }
  const end = (id: string, errorType?: string): void => {
    const hold = held.get(id)
    // The lock was granted before measuring began, or was lost before its release.
    if (hold === undefined) return
    held.delete(id)
    holders.add(-1, hold.attributes)
    duration.record(toSeconds(monotonicMs() - hold.sinceMs), withErrorType(hold.attributes, errorType))
  }
  for (const [id, { name, sinceMs, renewedAtMs }] of before) begin(id, name, sinceMs, renewedAtMs)
  const stopAge = observeAge(meter, held)
  const renewals = measureRenewals(meter, held)
  return {
    held,
    handlers: {
      ...renewals.handlers,
      'halocksmith:granted': ({ name, id }) => begin(id, name, monotonicMs()),
      'halocksmith:released': ({ id, released }) => end(id, released ? undefined : LOCK_LOST),
      'halocksmith:dropped': ({ id }) => end(id, 'dropped'),
      'halocksmith:lost': ({ name, id }) => {
        losses.add(1, held.get(id)?.attributes ?? attributesOf(name))
        end(id, LOCK_LOST)
      },
    },
    stop() {
      for (const { attributes } of held.values()) holders.add(-1, attributes)
      held.clear()
      stopAge()
      renewals.stop()
    },
  }
}

/** For locks that are never released: the histogram gets a lock only at its release. */
function observeAge(meter: Meter, held: ReadonlyMap<string, ActiveHold>): () => void {
  const gauge = meter.createObservableGauge('halocksmith.hold.age', {
    unit: 's',
    description: 'For how long the lock that this process has held for longest is held; 0: none is',
  })
  // An SDK goes on to show the last value of attributes that are no longer observed, so they are set to 0.
  const shown = new Map<unknown, Attributes>()
  const observe = (result: ObservableResult): void => {
    const nowMs = monotonicMs()
    const oldest = new Map<unknown, number>()
    for (const { attributes, sinceMs } of held.values()) {
      const name = attributes[ATTR_LOCK_NAME]
      shown.set(name, attributes)
      oldest.set(name, Math.max(oldest.get(name) ?? 0, nowMs - sinceMs))
    }
    for (const [name, attributes] of shown) {
      result.observe(toSeconds(oldest.get(name) ?? 0), attributes)
      if (shown.size > MOST_NAMES && !oldest.has(name)) shown.delete(name)
    }
  }
  return observeGauge(gauge, observe)
}

/** Without names of locks, because these times depend on the server only. */
function measureRenewals(meter: Meter, held: ReadonlyMap<string, ActiveHold>): TelemetryRecorder {
  const duration = meter.createHistogram('halocksmith.renewal.duration', {
    ...DURATION_HISTOGRAM_OPTIONS,
    description: 'Time that the server took to renew a lock',
  })
  const gauge = meter.createObservableGauge('halocksmith.renewal.age', {
    unit: 's',
    description: 'Time since the last renewal, of the lock for which it is longest; 0: none has to be renewed',
  })
  const observe = (result: ObservableResult): void => {
    const nowMs = monotonicMs()
    let longestMs = 0
    for (const { renewedAtMs = nowMs } of held.values()) longestMs = Math.max(longestMs, nowMs - renewedAtMs)
    result.observe(toSeconds(longestMs))
  }
  return {
    handlers: {
      'halocksmith:renewed': ({ id, tookMs }) => {
        duration.record(toSeconds(tookMs))
        const hold = held.get(id)
        if (hold !== undefined) hold.renewedAtMs = monotonicMs()
      },
      // The first renewal has failed.
      'halocksmith:unknown': ({ id }) => {
        const hold = held.get(id)
        if (hold !== undefined) hold.renewedAtMs ??= hold.sinceMs
      },
    },
    stop: observeGauge(gauge, observe),
  }
}
