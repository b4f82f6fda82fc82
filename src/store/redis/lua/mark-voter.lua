-- Updates the voter record of a quorum node (see includes/voter.lua) and returns its previous state. A node without a record gets the
-- `blank` field, and grants nothing while that field exists, regardless of the other fields.
--
-- KEYS[1]   the voter record, a hash with these fields:
--             until    the server time in ms at which the quarantine ends; all zeros if it has ended
--             longest  the longest lease that the node may have granted, in ms
--             run      the run id of the server that wrote the record; empty if the user lacks permission to read the run id
--             saved    see includes/voter.lua
--             blank    the run id and time at which the node was found without a record. Unique per node and per data loss
--             peers    the `blank` values of all nodes that had no record at the same time
-- ARGV[1]   the quarantine in ms from now; - leaves it unchanged
-- ARGV[2]   the longest lease in ms that may be granted from now on
-- ARGV[3]   the TTL of the record in ms
-- ARGV[4]   the name returned by the earlier call on which ARGV[1] and ARGV[5] are based. Both are ignored if the name has changed
-- ARGV[5]   the new `peers`. With ARGV[1], it also clears `blank`; if it is empty, `blank` stays so that a client checks again. Without
--           ARGV[1], it is written only if `peers` is not set
-- Returns   { state, name, longest lease in ms, time in ms for which the node has certainly granted nothing, `peers` }
--             state    present: the record is current; former: the record is from an earlier run; blank: there is no record; lost: there is
--                      no record, and a client has quarantined the node
--             name     `run` or `blank`

local time = redis.call('TIME')
local now = tonumber(time[1]) * 1000 + math.floor(tonumber(time[2]) / 1000)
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
if tonumber(ARGV[2]) > tonumber(record[3] or 0) then redis.call('HSET', KEYS[1], 'longest', ARGV[2]) end
redis.call('PEXPIRE', KEYS[1], ARGV[3])
return { state, name, record[3] or '0', string.format('%.0f', idle), peers }
