-- Defines `reply` for the most common cases of release (see ops/): the lock is uncontended, or an exclusive lock is handed off to the next
-- waiter. In all other cases `reply` stays nil and nothing is modified.
  local id, used_token = string.match(operation, '^L ([^ ]+) 0 [01] (%d+)$')
  -- If the holder record exists, so do the summary fields that were written with it.
  local values = id and redis.pcall('HMGET', key, id, 'ends', 'ticket', 'span')
  local record, held_until, queue_ticket, stored_span
  if values then record, held_until, queue_ticket, stored_span = unpack(values) end
  if record and (held_until ~= cached_ends or stored_span ~= cached_span) then
    cached_ends, cached_span = held_until, stored_span
    ends, span = tonumber(cached_ends), tonumber(cached_span)
  end
  if record and ends and span and ends > now then
    local exclusive = string.sub(record, 1, 1) == 'x'
    if queue_ticket then
      if exclusive then
--- @include "fast-path/handoff"
        ok, reply = pcall(hand_off, key, id, tonumber(used_token))
      end
    elseif span <= TOKEN_TTL_MS and (exclusive or string.match(record, '^c(%d+)') == redis.pcall('HGET', key, 'used')) then
      local last_token = used_token ~= '0' and math.max(tonumber(redis.pcall('HGET', key, 'token') or 0), tonumber(used_token))
      if type(redis.pcall('HDEL', key, 'mode', 'used', 'ends', 'span', id, 'limit', 'most', 'slots')) == 'number' then
        -- After a deletion, the script may write even if the server is out of memory.
        if last_token then
          redis.pcall('HSET', key, 'token', string.format('%.0f', last_token))
          redis.pcall('PEXPIRE', key, string.format('%.0f', math.max(ends + TOKEN_TTL_MS, last_token / 1000 + CLOCK_MARGIN_MS) - now))
        end
        reply = '1'
      end
    end
  end
