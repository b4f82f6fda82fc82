-- Defines `reply` for an exclusive claim that waits behind an exclusive holder: combines load_state, enqueue and grant_waiters. In all
-- other cases `reply` stays nil and nothing is modified. That includes the second waiter in a queue, because the first must be notified.
    local wake = string.match(claim, '^ x 1 0 %d+ 0 %d+ 1 ([pc-]) ')
    local summary = wake and redis.pcall('HMGET', key, 'mode', 'span')
    local remaining = (tonumber(held_until) or 0) - now
    -- If the remaining time exceeds the lease duration, the clock was set back.
    if summary and summary[1] == 'x' and remaining > 0 and remaining <= (tonumber(summary[2]) or 0) then
      local queue, waiters = key .. ':queue', key .. ':waiters'
      local count = redis.pcall('ZCARD', queue)
      local seen = string.sub(server_us_text, 1, -4)
      local record = nil
      if queue_ticket then record = redis.pcall('HGET', waiters, id) end
      local ticket, last_seen, since
      if type(record) == 'string' then
        -- The claim is already queued and is polling.
        ticket, last_seen, since = string.match(record, '^x 1 0 %d+ 0 (%d+) (%d+) (%d+) ')
        local member = ticket and ticket .. ' ' .. id
        local added = member and redis.pcall('ZADD', queue, '0', member)
        -- The queue key alone was lost, or it contains foreign data.
        if added == 1 then redis.pcall('ZREM', queue, member) end
        ticket = added == 0 and ticket
      elseif claim_ticket == '0' and (count == 0 or type(count) == 'number' and count > 1) then
        local last_ticket = tonumber(queue_ticket) or 0
        ticket = last_ticket < now_us and now_us_text or string.format('%.0f', last_ticket + 1)
        since = seen
        -- Only the first write can fail with an OOM error.
        local is_new = record == false or record == nil and redis.pcall('EXISTS', queue, waiters) == 0
        ticket = is_new and redis.pcall('ZADD', queue, '0', ticket .. ' ' .. id) == 1 and ticket
        if ticket then
          redis.pcall('HSET', key, 'ticket', ticket)
          count = count + 1
        end
      end
      if ticket then
        record = 'x 1 0 ' .. ttl .. ' 0 ' .. ticket .. ' ' .. seen .. ' ' .. since .. ' ' .. wake .. ' ' .. info
        local written = redis.pcall('HSET', waiters, id, record)
        -- Polling waiters refresh the TTL of these keys. Once per 100 s is enough.
        if count == 1 and not last_seen or last_seen and string.sub(last_seen, 1, -6) ~= string.sub(seen, 1, -6) then
          redis.pcall('PEXPIRE', queue, QUEUE_TTL_MS)
          redis.pcall('PEXPIRE', waiters, QUEUE_TTL_MS)
        end
        if type(written) == 'number' then reply = '0 ' .. ticket .. ' ' .. string.format('%.0f', remaining) .. ' ' .. count end
      end
    end
