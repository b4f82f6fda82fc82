-- Defines `reply` for the most common cases of release (see ops/): the only holder leaves a lock without a queue, or an exclusive lock is
-- handed off to the next waiter. In all other cases `reply` stays nil, and the general operation runs.

    -- The fields are: id keep cancel token. A release that keeps the lock unavailable for a while does not match.
    local IMMEDIATE_RELEASE = '^L ([^ ]+) 0 [01] (%d+)$'
    local id, used_token = string.match(operation, IMMEDIATE_RELEASE)
    local record, held_until, queue_ticket, stored_span
    if id then
      local values = redis.pcall('HMGET', key, id, 'ends', 'ticket', 'span')
      record, held_until, queue_ticket, stored_span = values[1], values[2], values[3], values[4]
    end

    local is_lease_running = false
    if record then
      local is_cached = held_until == cached_ends and stored_span == cached_span
      if not is_cached then
        cached_ends, cached_span = held_until, stored_span
        ends, span = tonumber(held_until), tonumber(stored_span)
      end
      is_lease_running = ends and span and ends > now
    end

    if is_lease_running then
      local is_exclusive = string.sub(record, 1, 1) == 'x'
      -- After a longer lease, the general operation shortens the TTL of the state key.
      local has_usual_ttl = span <= TOKEN_TTL_MS

      if queue_ticket and is_exclusive then
--- @include "fast-path/handoff"
        ok, reply = pcall(hand_off, key, id, tonumber(used_token))
      elseif not queue_ticket and has_usual_ttl then
        -- A counted holder is the only one if the permits in its record are all that are in use.
        local is_only_holder = is_exclusive or string.match(record, '^c(%d+)') == redis.pcall('HGET', key, 'used')
        if is_only_holder then
          -- The holder's process may have used further tokens for local handoffs.
          local reports_token = used_token ~= '0'
          local last_token = reports_token and math.max(tonumber(redis.pcall('HGET', key, 'token') or 0), tonumber(used_token))

          -- Delete first: deletions are allowed when the server is out of memory, and so are all later writes of this script.
          local is_released = type(redis.pcall('HDEL', key, 'mode', 'used', 'ends', 'span', id, 'limit', 'most', 'slots')) == 'number'
          if is_released and reports_token then
            local expires = math.max(ends + TOKEN_TTL_MS, last_token / 1000 + CLOCK_MARGIN_MS)
            redis.pcall('HSET', key, 'token', string.format('%.0f', last_token))
            redis.pcall('PEXPIRE', key, string.format('%.0f', expires - now))
          end
          if is_released then reply, list_entry = REPLY_DONE, false end
        end
      end
    end
