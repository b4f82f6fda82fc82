-- Defines `reply` for an exclusive claim that waits for an exclusive holder: does the same as load, enqueue and pump. In all other cases it stays
-- nil, and nothing has changed. One of them is the second claim in the queue, because the first has to learn of it.
    local wake = string.match(claim, '^ x 1 0 %d+ 0 %d+ 1 ([pc-]) ')
    local held = wake and redis.pcall('HMGET', key, 'mode', 'span')
    local left = (tonumber(state[2]) or 0) - now
    -- If the lease lasts longer than its length, the clock was set back.
    if held and held[1] == 'x' and left > 0 and left <= (tonumber(held[2]) or 0) then
      local queue, waiters = key .. ':queue', key .. ':waiters'
      local count = redis.pcall('ZCARD', queue)
      local seen = string.sub(server_us_text, 1, -4)
      local record = nil
      if state[3] then record = redis.pcall('HGET', waiters, id) end
      local ticket, last_seen, since
      if type(record) == 'string' then
        -- The claim waits already, and asks again.
        ticket, last_seen, since = string.match(record, '^x 1 0 %d+ 0 (%d+) (%d+) (%d+) ')
        local member = ticket and ticket .. ' ' .. id
        local added = member and redis.pcall('ZADD', queue, '0', member)
        -- Only the queue was lost, or it is somebody else's data.
        if added == 1 then redis.pcall('ZREM', queue, member) end
        ticket = added == 0 and ticket
      elseif place == '0' and (count == 0 or type(count) == 'number' and count > 1) then
        local last_ticket = tonumber(state[3]) or 0
        ticket = last_ticket < now_us and now_us_text or string.format('%.0f', last_ticket + 1)
        since = seen
        -- Only the first write can fail because the server's memory is full.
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
        -- Waiters keep these keys from expiring. Once in 100 s is enough.
        if count == 1 and not last_seen or last_seen and string.sub(last_seen, 1, -6) ~= string.sub(seen, 1, -6) then
          redis.pcall('PEXPIRE', queue, KEEP_QUEUE)
          redis.pcall('PEXPIRE', waiters, KEEP_QUEUE)
        end
        if type(written) == 'number' then reply = '0 ' .. ticket .. ' ' .. string.format('%.0f', left) .. ' ' .. count end
      end
    end
