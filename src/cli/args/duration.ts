/** Parses and formats human-readable durations, such as `90`, `90s`, `5m`, `1h30m`, `500ms`, `2d` and `.5`. */

import { MAX_DURATION_MS } from '../../checks.js'
import { toNativeDate, wallMs } from '../../util/time/native-timers.js'
import { UsageError } from './usage.js'

const UNITS_MS = [86_400_000, 3_600_000, 60_000, 1_000, 1] as const
/** A bare number, or components in descending order of unit. Spaces belong to the preceding unit, so that they match in only one way. */
const PATTERN = /^(?:(N)|(?:(N)d *)?(?:(N)h *)?(?:(N)m *)?(?:(N)s *)?(?:(N)ms)?)$/.source.replaceAll('N', '\\d+(?:\\.\\d*)?|\\.\\d+')

/** Returns milliseconds. A number without a unit means seconds. */
export function parseDuration(option: string, text: string): number {
  const createError = (reason: string) => new UsageError(`--${option} ${reason}. Received ${JSON.stringify(text)}`)
  const match = new RegExp(PATTERN, 'i').exec(text.trim())
  if (match === null || match[0] === '') throw createError('must be a duration such as 90, 90s, 5m or 1h30m')
  const [, seconds, ...parts] = match
  const ms = seconds === undefined ? UNITS_MS.reduce((sum, unitMs, i) => sum + Number(parts[i] ?? 0) * unitMs, 0) : Number(seconds) * 1_000
  if (ms > MAX_DURATION_MS) throw createError('must be at most one year (365d)')
  return Math.round(ms)
}

/** Formats the local time `agoMs` ago, for searching logs. Includes the date unless it is today. */
export function formatPastTime(agoMs: number, nowMs = wallMs()): string {
  const [past, now] = [toNativeDate(nowMs - agoMs), toNativeDate(nowMs)]
  const time = past.toTimeString().slice(0, 8)
  if (past.toDateString() === now.toDateString()) return time
  const [, month, day] = past.toDateString().split(' ')
  return `${month} ${day} ${time}`
}

/** Formats a duration with at most two units: `1h 5m`, `12s`, `340ms`. */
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
