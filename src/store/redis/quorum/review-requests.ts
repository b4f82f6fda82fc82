/** The requests with which `quarantine-reviewer.ts` schedules a review, finds a node's longest lease, and shortens its quarantine. */

import type { Keyspace } from '../protocol/keys.js'
import { parseInteger, parseScanReply } from '../protocol/replies.js'
import { type CommandSender, getRecordId, type VoterRecord } from './voter-record.js'

/** The COUNT of each SCAN call. One script call reads the keys that it returns. */
const SCAN_COUNT = 500

const READ_TIME = `local time = redis.call('TIME')
local now = tonumber(time[1]) * 1000 + math.floor(tonumber(time[2]) / 1000)`

/**
 * Defines `remaining`, the rest of the quarantine in ms. It is 0 if the voter record KEYS[1] (see `lua/mark-voter.lua`) no longer has the
 * ID ARGV[1]. The deletion lets the script write while the server is out of memory.
 */
const READ_QUARANTINE = `${READ_TIME}
local record = redis.call('HMGET', KEYS[1], 'until', 'run', 'peers', 'blank', 'review')
local is_same = record[1] and not record[4] and (record[2] or '') .. ' ' .. (record[3] or '') == ARGV[1]
local remaining = is_same and math.max(0, record[1] - now) or 0
redis.call('HDEL', KEYS[1], '')`

/**
 * Keeps the schedule in the field `review`, as `<time of the first call> <time of the next review> <record ID>`. ARGV[2] is the delay of the
 * first review, and the shortest interval. The interval grows to a tenth of the quarantine's age, so even a year has few reviews.
 */
const TAKE_REVIEW = `${READ_QUARANTINE}
if remaining == 0 then return { 0, 0, 0 } end
local since, due, id = string.match(record[5] or '', '^(%d+) (%d+) (.*)$')
local is_scheduled = id == ARGV[1]
if is_scheduled and tonumber(due) > now then return { 0, due - now, remaining } end
since = is_scheduled and tonumber(since) or now
local interval = math.max(tonumber(ARGV[2]), math.floor((now - since) / 10))
redis.call('HSET', KEYS[1], 'review', string.format('%.0f %.0f ', since, now + interval) .. ARGV[1])
return { is_scheduled and 1 or 0, interval, remaining }`

/** ARGV[2] is the new quarantine in ms from now. */
const SHORTEN_QUARANTINE = `${READ_QUARANTINE}
if tonumber(ARGV[2]) < remaining then redis.call('HSET', KEYS[1], 'until', string.format('%.0f', now + ARGV[2])) end
return 0`

/**
 * Returns the longest remaining lease in the state keys KEYS, in ms. `lua/includes/state.lua` and `records.lua` define their fields. Unlike
 * the lock script, it also runs on a quarantined node, and transfers no holders. A key of another type is foreign data.
 */
const FIND_LONGEST_LEASE = `${READ_TIME}
local longest = 0
local function add_lease(expires, lease)
  longest = math.max(longest, math.min((tonumber(expires) or 0) - now, tonumber(lease) or 0))
end
for _, key in ipairs(KEYS) do
  local state = redis.pcall('HMGET', key, 'mode', 'ends', 'span')
  if state.err and not string.find(state.err, 'WRONGTYPE', 1, true) then return state end
  if state[1] == 'x' then
    add_lease(state[2], state[3])
  elseif state[1] then
    for _, text in ipairs(redis.call('HGETALL', key)) do add_lease(string.match(text, '^c%d+ (%d+) (%d+) ')) end
  end
end
return longest`

export interface ReviewTurn {
  /** Whether the caller is to review the quarantine now. Only one caller in each interval is. */
  readonly isDue: boolean
  readonly nextInMs: number
  /** The rest of the quarantine. 0 if it has ended, or if the record has been replaced. */
  readonly remainingMs: number
}

/** Takes the review that is due, if any. The first call for a record only schedules one, after `intervalMs`. */
export async function takeReview(server: CommandSender, key: string, record: VoterRecord, intervalMs: number): Promise<ReviewTurn> {
  const reply = await server.command(['EVAL', TAKE_REVIEW, '1', key, getRecordId(record), String(intervalMs)])
  const [due, nextInMs, remainingMs] = reply as unknown[]
  return { isDue: parseInteger(due) === 1, nextInMs: parseInteger(nextInMs), remainingMs: parseInteger(remainingMs) }
}

/** Lets a quarantine end `quarantineMs` from now, unless it ends earlier, or the record has been replaced. */
export async function shortenQuarantine(server: CommandSender, key: string, record: VoterRecord, quarantineMs: number): Promise<void> {
  await server.command(['EVAL', SHORTEN_QUARANTINE, '1', key, getRecordId(record), String(quarantineMs)])
}

/** Resolves to the longest time for which a node still keeps a holder or a retained entry. Has one request in flight at a time. */
export async function findLongestLeaseMs(server: CommandSender, keyspace: Keyspace): Promise<number> {
  let longestMs = 0
  let cursor = '0'
  do {
    const page = parseScanReply(await server.command(['SCAN', cursor, 'MATCH', keyspace.scanPattern(''), 'COUNT', String(SCAN_COUNT)]))
    cursor = page.cursor
    const keys = page.keys.filter((key) => keyspace.parseStateKey(key) !== undefined)
    if (keys.length === 0) continue

    const reply = await server.command(['EVAL', FIND_LONGEST_LEASE, String(keys.length), ...keys])
    longestMs = Math.max(longestMs, parseInteger(reply))
  } while (cursor !== '0')
  return longestMs
}
