-- Defines the update of the halocksmith 2 key after an operation: see includes/v2-before. It may replace `reply`.

    -- The reply of a force release is the number of removed holders.
    local has_succeeded = string.find(reply, '^[1-9]') and (v2_step ~= 'claim' or string.sub(reply, 1, 1) == REPLY_GRANTED)
    local is_writable = v2_kind == 'none' or v2_kind == 'copy' or v2_kind == 'lock'

    -- An expiry of 0 deletes the key, and needs no permission for DEL.
    if v2_step == 'evict' then
      local is_evicted = redis.pcall('PEXPIRE', v2_key, 0) == 1
      if is_evicted and reply == REPLY_NOTHING then reply = REPLY_DONE end
    elseif has_succeeded and v2_step == 'delete' then
      redis.pcall('PEXPIRE', v2_key, 0)
    elseif has_succeeded and is_writable then
      local held_mode, held_until, token
      if v2_step == 'claim' then
        local lease
        token, lease = string.match(reply, '^1 (%d+) (%d+)')
        held_mode, held_until = string.match(operation, '^%a %S+ (%a)'), now + lease
      else
        held_mode, held_until, token = unpack(redis.pcall('HMGET', key, 'mode', 'ends', 'token'))
      end

      if held_mode == 'x' then
        -- The copy vanishes with the lease. Its value is at least a second later, because halocksmith 2 compares it with its own clock.
        local copy = string.format('%.0f.%s', math.floor(held_until / 1000) + 2, token)
        local failure = redis.pcall('SET', v2_key, copy, 'PX', string.format('%.0f', held_until - now)).err
        if failure and v2_step == 'claim' then
          reply = { REPLY_V2_LOCK, v2_key, 'denied', failure }
        elseif failure then
          reply = { REPLY_FAILED, failure }
        end
      end
    end
