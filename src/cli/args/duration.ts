/** Times as people type them: `90`, `90s`, `5m`, `1h30m`, `500ms`, `2d`, `.5`. */

import { MAX_DURATION_MS } from '../../checks.js'
import { toNativeDate, wallMs } from '../../util/time/native-timers.js'
import { UsageError } from './usage.js'

const UNITS_MS = [86_400_000, 3_600_000, 60_000, 1_000, 1] as const
/** A number alone, or parts from the largest to the smallest unit. */
const FORM = /^(?:(N)|(?:(N)d)? *(?:(N)h)? *(?:(N)m)? *(?:(N)s)? *(?:(N)ms)?)$/.source.replaceAll('N', '\\d+(?:\\.\\d*)?|\\.\\d+')

/** Returns milliseconds. A number without a unit means seconds. */
export function parseDuration(option: string, text: string): number {
  const refuse = (reason: string) => new UsageError(`--${option} ${reason}, and not ${JSON.stringify(text)}`)
  const found = new RegExp(FORM, 'i').exec(text.trim())
  if (found === null || found[0] === '') throw refuse('must be a time such as 90, 90s, 5m or 1h30m')
  const [, seconds, ...parts] = found
  if (seconds !== undefined) return inRange(Number(seconds) * 1_000, refuse)
  return inRange(
    UNITS_MS.reduce((sumMs, unitMs, i) => sumMs + Number(parts[i] ?? 0) * unitMs, 0),
    refuse,
  )
}

function inRange(ms: number, refuse: (reason: string) => Error): number {
  if (ms > MAX_DURATION_MS) throw refuse('must be at most a year (365d)')
  return Math.round(ms)
}

/** The time of day `agoMs` ago, to look for in logs. If that was before today, with the date. */
export function formatPastTime(agoMs: number, nowMs = wallMs()): string {
  const [then, now] = [toNativeDate(nowMs - agoMs), toNativeDate(nowMs)]
  const time = then.toTimeString().slice(0, 8)
  if (then.toDateString() === now.toDateString()) return time
  const [, month, day] = then.toDateString().split(' ')
  return `${month} ${day} ${time}`
}

/** Shows a length of time to people, in at most two units: `1h 5m`, `12s`, `340ms`. */
export function formatDuration(ms: number): string {
  if (Math.round(ms) < 1_000) return `${Math.max(0, Math.round(ms))}ms`
  const seconds = Math.floor(Math.round(ms) / 1_000)
  const units: [number, string][] = [
    [Math.floor(seconds / 86_400), 'd'],
    [Math.floor(seconds / 3_600) % 24, 'h'],
    [Math.floor(seconds / 60) % 60, 'm'],
    [seconds % 60, 's'],
  ]
  const first = units.findIndex(([count]) => count > 0)
  return units
    .slice(first, first + 2)
    .filter(([count]) => count > 0)
    .map(([count, unit]) => `${count}${unit}`)
    .join(' ')
}
