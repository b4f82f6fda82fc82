/** Metrics of claims until they get their lock or give up. */

import type { Attributes, Meter } from '@opentelemetry/api'
import { type AttributeResolver, getErrorType, withErrorType } from './attributes.js'
import type { TelemetryRecorder } from './recorder.js'
import { DURATION_HISTOGRAM_OPTIONS, toSeconds } from './units.js'

interface ActiveWait {
  readonly name: string
  readonly attributes: Attributes
}

export interface WaitRecorder extends TelemetryRecorder {
  /** By claim id. */
  readonly waiting: ReadonlyMap<string, ActiveWait>
}

/** @param initial the claims that are already waiting */
export function createWaitRecorder(
  meter: Meter,
  getAttributes: AttributeResolver,
  initial: WaitRecorder['waiting'] = new Map(),
): WaitRecorder {
  const duration = meter.createHistogram('halocksmith.wait.duration', {
    ...DURATION_HISTOGRAM_OPTIONS,
    description: 'Time until a claim had its lock, or ended without it',
  })
  const grants = meter.createCounter('halocksmith.grants', { unit: '{grant}', description: 'Claims that got their lock' })
  const timeouts = meter.createCounter('halocksmith.timeouts', {
    unit: '{timeout}',
    description: 'Claims whose lock was busy until the end of their wait',
  })
  const waiters = meter.createUpDownCounter('halocksmith.waiter.count', {
    unit: '{waiter}',
    description: 'Claims of this process that wait for a lock',
  })

  const waiting = new Map<string, ActiveWait>()
  const begin = (id: string, name: string): void => {
    const attributes = getAttributes(name)
    waiting.set(id, { name, attributes })
    waiters.add(1, attributes)
  }
  const end = (id: string): void => {
    const wait = waiting.get(id)
    if (wait === undefined) return
    waiting.delete(id)
    waiters.add(-1, wait.attributes)
  }
  for (const [id, { name }] of initial) begin(id, name)
  return {
    waiting,
    handlers: {
      'halocksmith:waiting': ({ name, id }) => begin(id, name),
      'halocksmith:granted': ({ name, id, waitedMs }) => {
        end(id)
        const attributes = getAttributes(name)
        grants.add(1, attributes)
        // A counter must start at 0, or Prometheus misses its first increase.
        timeouts.add(0, attributes)
        duration.record(toSeconds(waitedMs), attributes)
      },
      'halocksmith:ungranted': (message) => {
        end(message.id)
        const attributes = getAttributes(message.name)
        timeouts.add(message.reason === 'timeout' ? 1 : 0, attributes)
        duration.record(toSeconds(message.waitedMs), withErrorType(attributes, getErrorType(message)))
      },
    },
    stop() {
      for (const id of waiting.keys()) end(id)
    },
  }
}
