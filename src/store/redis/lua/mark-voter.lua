-- Updates the voter record of a quorum node (see includes/voter.lua) and returns its previous state. A node without a record gets the
-- `blank` field, and grants nothing while that field exists, regardless of the other fields.
--
-- KEYS[1]   the voter record, a hash with these fields:
--             until    the server time in ms at which the quarantine ends; all zeros if it has ended
--             longest  the longest lease that was ever announced, in ms. It caps every quarantine: without it, a restarted node
--                      could vote during a lease that it has forgotten
--             leases   the announced leases, as `<lease in ms>:<server time by which all such leases have ended>`, separated by spaces
--             marked   see includes/voter-expiry.lua
--             day      the day on which an operation last refreshed the record's TTL
--             run      the run id of the server that wrote the record; empty if the user lacks permission to read the run id
--             saved    see includes/voter.lua
--             blank    the run id and time at which the node was found without a record. Unique per node and per data loss
--             peers    the `blank` values of all nodes that had no record at the same time
--             review   when to look for a reason to shorten the quarantine: see quorum/review-requests.ts
-- ARGV[1]   the quarantine in ms from now; - leaves it unchanged
-- ARGV[2]   the new `longest`, unless it is smaller
-- ARGV[3]   leases to add to `leases`, with times in ms from now
-- ARGV[4]   the name returned by the earlier call on which ARGV[1] and ARGV[5] are based. Both are ignored if the name has changed
-- ARGV[5]   the new `peers`. With ARGV[1], it also clears `blank`; if it is empty, `blank` stays so that a client checks again. Without
--           ARGV[1], it is written only if `peers` is not set
-- Returns   { state, name, `longest`, time in ms for which the node has certainly granted nothing, `peers`,
--             `leases` with times in ms from now, 1 if the node is quarantined and otherwise 0 }
--             state    present: the record is current; former: the record is from an earlier run; blank: there is no record; lost: there is
--                      no record, and a client has quarantined the node
--             name     `run` or `blank`

local time = redis.call('TIME')
local now = tonumber(time[1]) * 1000 + math.floor(tonumber(time[2]) / 1000)
--- @include "includes/voter-expiry"
local ttl = redis.pcall('PTTL', KEYS[1])
local info = redis.pcall('INFO', 'server')
info = type(info) == 'string' and info or ''
local run = string.match(info, 'run_id:(%x+)') or ''
local record = redis.call('HMGET', KEYS[1], 'until', 'run', 'longest', 'peers', 'blank')
local quarantine_ends, state, name, idle = tonumber(record[1] or 0), 'present', record[2] or '', 0
-- Cap the quarantine in case the clock was set back, as in includes/voter.lua.
if record[3] then quarantine_ends = math.min(quarantine_ends, now + record[3] + 1000) end
-- When the server is out of memory, a script may write only after it has run a deletion, even one that deleted nothing.
redis.call('HDEL', KEYS[1], '')
if record[5] or not record[1] then
  state, name = quarantine_ends > now and 'lost' or 'blank', record[5] or ''
  local blank_run, blank_us = string.match(name, '^(%x*)-(%d+)$')
  -- A `blank` restored from an old snapshot says nothing about the time since, so replace it.
  if blank_run ~= run then
    blank_us = time[1] .. string.sub('00000' .. time[2], -6)
    name = run .. '-' .. blank_us
    redis.call('HSET', KEYS[1], 'blank', name)
  end
  idle = math.max(0, now - math.floor(tonumber(blank_us) / 1000))
elseif run ~= '' and name ~= run then
  state, idle = 'former', tonumber(string.match(info, 'uptime_in_seconds:(%d+)') or 0) * 1000
end
local peers = record[4] or ''
if state ~= 'present' and ARGV[4] == name then
  if ARGV[1] ~= '-' then
    local ends = now + tonumber(ARGV[1])
    if state == 'former' then ends = math.max(ends, quarantine_ends) end
    redis.call('HSET', KEYS[1], 'until', string.format('%.0f', ends), 'run', run)
  end
  if ARGV[5] ~= '' and (ARGV[1] ~= '-' or peers == '') then
    peers = ARGV[5]
    redis.call('HSET', KEYS[1], 'peers', peers)
    if ARGV[1] ~= '-' then redis.call('HDEL', KEYS[1], 'saved', 'blank') end
  end
end
local longest = tonumber(record[3] or 0)
if tonumber(ARGV[2]) > longest then redis.call('HSET', KEYS[1], 'longest', ARGV[2]) end
refresh_voter(KEYS[1], ttl)

-- Leases between the same powers of two share an entry, which bounds the list. One that has ended is listed for another 30 days.
local entries = {}
local function add_lease(lease, ends)
  if lease < 1 or ends < now - 30 * DAY_MS then return end
  local index = math.ceil(math.log(lease) / math.log(2))
  local entry = entries[index] or { 0, 0 }
  entries[index] = { math.max(entry[1], lease), math.max(entry[2], ends) }
end
local function add_leases(text, origin)
  for lease, ends in string.gmatch(text, '(%d+):(%-?%d+)') do add_lease(tonumber(lease), origin + ends) end
end
local function format_leases(origin)
  local texts = {}
  for index = 0, 64 do
    if entries[index] then texts[#texts + 1] = string.format('%.0f:%.0f', entries[index][1], entries[index][2] - origin) end
  end
  return table.concat(texts, ' ')
end
local stored = redis.call('HMGET', KEYS[1], 'leases', 'marked')
add_leases(stored[1] or '', 0)
-- A record that halocksmith 3.3 or earlier wrote lists no leases. Its longest one could be granted for 24 hours after `marked`.
if stored[2] then add_lease(longest, stored[2] + DAY_MS + 3600000 + longest) end
local previous_leases = format_leases(now)
if ARGV[3] ~= '' then
  add_leases(ARGV[3], now)
  redis.call('HSET', KEYS[1], 'leases', format_leases(0))
end
return { state, name, record[3] or '0', string.format('%.0f', idle), peers, previous_leases, quarantine_ends > now and 1 or 0 }
