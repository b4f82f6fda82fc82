-- Writes the notes of a quorum's server about itself (see includes/voter.lua), and returns what it had before. A server without notes gets the field
-- `blank`. While it has that field it grants nothing, whatever the other fields say.
--
-- KEYS[1]   the hash with these fields:
--             until    the server's time in ms from which on it may grant; zeros: it may
--             longest  the longest lease that it may have granted, in ms
--             run      the run of the server that wrote this; empty: the user may not ask for it
--             saved    see includes/voter.lua
--             blank    a run and a time: when the server was found without notes. No other server has the same text, nor this one after another loss
--             peers    the `blank` of all servers that had no notes at the same time
-- ARGV[1]   for how many ms from now it must not grant; -: leave that as it is
-- ARGV[2]   a lease of so many ms may be granted from now on
-- ARGV[3]   for how many ms to keep the notes
-- ARGV[4]   the name that this script returned, on which ARGV[1] and ARGV[5] rely. If the server has another name by now, they are ignored
-- ARGV[5]   the new `peers`. With ARGV[1]: ends `blank`; if empty, `blank` stays, so that somebody looks again. Without ARGV[1]: only if there are
--           none yet
-- Returns   { state, name, longest lease in ms, for how many ms it has certainly granted nothing, `peers` }
--             state    present: it knows when it may grant; former: the same, from a former run; blank: it has no notes; lost: the same, and somebody
--                      has said that it must not grant
--             name     `run` or `blank`

local time = redis.call('TIME')
local now = tonumber(time[1]) * 1000 + math.floor(tonumber(time[2]) / 1000)
local info = redis.pcall('INFO', 'server')
info = type(info) == 'string' and info or ''
local run = string.match(info, 'run_id:(%x+)') or ''
local mark = redis.call('HMGET', KEYS[1], 'until', 'run', 'longest', 'peers', 'blank')
local may_grant, state, name, idle = tonumber(mark[1] or 0), 'present', mark[2] or '', 0
-- As in includes/voter.lua.
if mark[3] then may_grant = math.min(may_grant, now + mark[3] + 1000) end
-- If the server's memory is full, a script may only write after it has removed something, even if that did not exist.
redis.call('HDEL', KEYS[1], '')
if mark[5] or not mark[1] then
  state, name = may_grant > now and 'lost' or 'blank', mark[5] or ''
  local noted_in, noted = string.match(name, '^(%x*)-(%d+)$')
  -- If it comes from an old snapshot, it says nothing about the time after that. So write another one.
  if noted_in ~= run then
    noted = time[1] .. string.sub('00000' .. time[2], -6)
    name = run .. '-' .. noted
    redis.call('HSET', KEYS[1], 'blank', name)
  end
  idle = math.max(0, now - math.floor(tonumber(noted) / 1000))
elseif run ~= '' and name ~= run then
  state, idle = 'former', tonumber(string.match(info, 'uptime_in_seconds:(%d+)') or 0) * 1000
end
local peers = mark[4] or ''
if state ~= 'present' and ARGV[4] == name then
  if ARGV[1] ~= '-' then
    local from = now + tonumber(ARGV[1])
    if state == 'former' then from = math.max(from, may_grant) end
    redis.call('HSET', KEYS[1], 'until', string.format('%.0f', from), 'run', run)
  end
  if ARGV[5] ~= '' and (ARGV[1] ~= '-' or peers == '') then
    peers = ARGV[5]
    redis.call('HSET', KEYS[1], 'peers', peers)
    if ARGV[1] ~= '-' then redis.call('HDEL', KEYS[1], 'saved', 'blank') end
  end
end
if tonumber(ARGV[2]) > tonumber(mark[3] or 0) then redis.call('HSET', KEYS[1], 'longest', ARGV[2]) end
redis.call('PEXPIRE', KEYS[1], ARGV[3])
return { state, name, mark[3] or '0', string.format('%.0f', idle), peers }
