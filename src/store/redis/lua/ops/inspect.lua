-- Defines inspect, which changes nothing. Fields: none | h: only the holders
-- Reply: { 0, number of texts in the state, field, value, ..., number of members, member, ... in the order of grants, id, waiter, ... }. It is flat,
--   because old clients lose deeper arrays | 0 nobody holds or wants the name: from short/inspect

-- How many waiters are listed.
local LISTED = 10000

local function append(list, texts)
  for i = 1, #texts do
    list[#list + 1] = texts[i]
  end
end

local function inspect(key, fields)
  local s = load(key, '-')
  if fields ~= 'h' and redis.call('EXISTS', s.queue, s.waiters) > 0 then look_at_queue(s) end
  local state = redis.call('HGETALL', key)
  local members = fields == 'h' and {} or redis.call('ZRANGE', key .. ':queue', 0, LISTED - 1)
  local reply = { 0, #state }
  append(reply, state)
  reply[#reply + 1] = #members
  append(reply, members)
  if fields ~= 'h' then append(reply, redis.call('HGETALL', key .. ':waiters')) end
  return reply
end
