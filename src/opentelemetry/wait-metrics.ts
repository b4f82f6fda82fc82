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

/** @param before the claims that are waiting already */
export function createWaitRecorder(
  meter: Meter,
  attributesOf: AttributeResolver,
  before: WaitRecorder['waiting'] = new Map(),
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
  const enter = (id: string, name: string): void => {
    const attributes = attributesOf(name)
    waiting.set(id, { name, attributes })
    waiters.add(1, attributes)
  }
  const leave = (id: string): void => {
    const wait = waiting.get(id)
    if (wait === undefined) return
    waiting.delete(id)
    waiters.add(-1, wait.attributes)
  }
  for (const [id, { name }] of before) enter(id, name)
  return {
    waiting,
    handlers: {
      'halocksmith:waiting': ({ name, id }) => enter(id, name),
      'halocksmith:granted': ({ name, id, waitedMs }) => {
        leave(id)
        const attributes = attributesOf(name)
        grants.add(1, attributes)
        // A counter must begin with 0, or Prometheus does not see its first increase.
        timeouts.add(0, attributes)
        duration.record(toSeconds(waitedMs), attributes)
      },
      'halocksmith:ungranted': (message) => {
        leave(message.id)
        const attributes = attributesOf(message.name)
        timeouts.add(message.reason === 'timeout' ? 1 : 0, attributes)
        duration.record(toSeconds(message.waitedMs), withErrorType(attributes, getErrorType(message)))
      },
    },
    stop() {
      for (const id of waiting.keys()) leave(id)
    },
  }
}
