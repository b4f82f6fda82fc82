/** Spans for waiting and for holding. Events are published in the caller's async context, so the caller's span is the parent of both. */

import { type HrTime, type Span, SpanStatusCode, type Tracer } from '@opentelemetry/api'
import { wallMs } from '../util/time/native-timers.js'
import { type AttributeResolver, getErrorType, LOCK_LOST, withErrorType } from './attributes.js'
import type { TelemetryRecorder } from './recorder.js'

const OUTCOME = 'halocksmith.wait.outcome'
const FENCING_TOKEN = 'halocksmith.fencing_token'

export function createSpanRecorder(tracer: Tracer, attributesOf: AttributeResolver): TelemetryRecorder {
  /** Made only when the wait is over, so that nothing has to be kept for a claim that never ends. */
  const waited = (name: string, waitedMs: number, outcome: string, errorType?: string): void => {
    const attributes = withErrorType({ ...attributesOf(name), [OUTCOME]: outcome }, errorType)
    end(tracer.startSpan('wait for lock', { attributes, startTime: timeOf(wallMs() - waitedMs) }), errorType)
  }
  const holding = new Map<string, Span>()
  const endHold = (id: string, errorType?: string): void => {
    const span = holding.get(id)
    if (span === undefined) return
    holding.delete(id)
    span.setAttributes(withErrorType({}, errorType))
    end(span, errorType)
  }
  return {
    handlers: {
      'halocksmith:granted': ({ name, id, fencingToken, waitedMs }) => {
        waited(name, waitedMs, 'granted')
        const span = tracer.startSpan('hold lock', { attributes: { ...attributesOf(name), [FENCING_TOKEN]: fencingToken } })
        if (span.isRecording()) holding.set(id, span)
      },
      'halocksmith:ungranted': (message) => waited(message.name, message.waitedMs, message.reason, getErrorType(message)),
      'halocksmith:released': ({ id, released }) => endHold(id, released ? undefined : LOCK_LOST),
      'halocksmith:lost': ({ id }) => endHold(id, LOCK_LOST),
      'halocksmith:dropped': ({ id }) => endHold(id, 'dropped'),
    },
    stop() {
      for (const id of holding.keys()) endHold(id)
    },
  }
}

function end(span: Span, errorType: string | undefined): void {
  if (errorType !== undefined) span.setStatus({ code: SpanStatusCode.ERROR })
  span.end()
}

/** Not a number of milliseconds, which an SDK may take for the time since the process started. */
function timeOf(atMs: number): HrTime {
  const wholeSeconds = Math.floor(atMs / 1_000)
  return [wholeSeconds, Math.floor((atMs - wholeSeconds * 1_000) * 1_000_000)]
}
