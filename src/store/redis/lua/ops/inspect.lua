-- Defines inspect, which is read-only. Fields: none | h: holders only | o: like h, for the lookup of an owner, which a replica rejects
-- Reply: { 0, number of state strings, field, value, ..., number of members, member, ... in grant order, id, waiter, ... }, flat because
--        old clients lose more deeply nested arrays | 0 the lock has no holders or waiters (from fast-path/inspect)
--        | 7 bytes: the listing exceeds the reply budget

local MAX_LISTED_WAITERS = 10000
-- What the protocol adds to each string of a reply, approximately.
local FRAMING_BYTES = 8

-- Returns the number of bytes that the items add to the reply.
local function append(list, items)
  local bytes = 0
  for i = 1, #items do
    list[#list + 1] = items[i]
    bytes = bytes + #items[i] + FRAMING_BYTES
  end
  return bytes
end

local function inspect(key, fields)
  local state = load_state(key, '-')
  if fields == '' and redis.call('EXISTS', state.queue, state.waiters) > 0 then validate_queue(state) end
  local entries = redis.call('HGETALL', key)
  local members = fields ~= '' and {} or redis.call('ZRANGE', key .. ':queue', 0, MAX_LISTED_WAITERS - 1)
  local reply = { 0, #entries }
  local bytes = append(reply, entries)
  reply[#reply + 1] = #members
  bytes = bytes + append(reply, members)
  if fields == '' then bytes = bytes + append(reply, redis.call('HGETALL', key .. ':waiters')) end
  if bytes > reply_budget then return '7 ' .. format_int(bytes) end
  reply_budget = reply_budget - bytes
  return reply
end
