-- Defines `reply` for the most frequent cases of release (see ops/): nobody else holds or wants the name, or an exclusive lock goes to the next in
-- the queue. In all other cases it stays nil, and nothing has changed.
  local id, used = string.match(operation, '^L ([^ ]+) 0 [01] (%d+)$')
  -- If there is a record, all fields are there that were written with it.
  local state = id and redis.pcall('HMGET', key, id, 'ends', 'ticket', 'span')
  local record = state and state[1]
  if record and (state[2] ~= ends_read or state[4] ~= span_read) then
    ends_read, span_read = state[2], state[4]
    ends, span = tonumber(ends_read), tonumber(span_read)
  end
  if record and ends and span and ends > now then
    local exclusive = string.sub(record, 1, 1) == 'x'
    if state[3] then
      if exclusive then
--- @include "short/hand-over"
        ok, reply = pcall(hand_over, key, id, tonumber(used))
      end
    elseif span <= KEEP_TOKEN and (exclusive or string.match(record, '^c(%d+)') == redis.pcall('HGET', key, 'used')) then
      local last = used ~= '0' and math.max(tonumber(redis.pcall('HGET', key, 'token') or 0), tonumber(used))
      if type(redis.pcall('HDEL', key, 'mode', 'used', 'ends', 'span', id, 'limit', 'most')) == 'number' then
        -- After a removal, this script may write even if the server's memory is full.
        if last then
          redis.pcall('HSET', key, 'token', string.format('%.0f', last))
          redis.pcall('PEXPIRE', key, string.format('%.0f', math.max(ends + KEEP_TOKEN, last / 1000 + PASSED) - now))
        end
        reply = '1'
      end
    end
  end
