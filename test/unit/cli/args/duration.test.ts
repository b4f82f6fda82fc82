import { expect, test } from 'vitest'
import { formatDuration, parseDuration } from '../../../../src/cli/args/duration.js'

test.each([
  ['90', 90_000],
  ['90s', 90_000],
  ['5m', 300_000],
  ['1h30m', 5_400_000],
  ['1h 30m', 5_400_000],
  ['1.5h', 5_400_000],
  ['250ms', 250],
  ['0.5', 500],
  ['.007', 7],
  ['5.', 5_000],
  ['0', 0],
  ['2D', 172_800_000],
])('parses %s', (text, ms) => {
  expect(parseDuration('wait', text)).toBe(ms)
})

test.each(['', ' ', 'soon', '5x', '-5', '5m!', 'm', '1e3', '5 minutes', '1m1m', '30m1h'])('rejects %j', (text) => {
  expect(() => parseDuration('wait', text)).toThrow(/^--wait must be a duration such as 90, 90s, 5m or 1h30m\. Received /)
})

test('rejects durations longer than a year', () => {
  expect(() => parseDuration('keep', '366d')).toThrow('at most one year')
})

test.each([
  [0, '0ms'],
  [-5, '0ms'],
  [999.6, '1s'],
  [1_999, '1s'],
  [60_000, '1m'],
  [3_905_000, '1h 5m'],
  [3_605_000, '1h'],
  [190_000_000, '2d 4h'],
])('formats %d as %s', (ms, text) => {
  expect(formatDuration(ms)).toBe(text)
})
