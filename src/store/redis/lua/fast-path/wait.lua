-- Defines `reply` for an exclusive claim that waits behind an exclusive holder: combines load_state, enqueue and grant_waiters. In all
-- other cases `reply` stays nil, and the general operation runs. includes/queue describes the two keys of the queue.
--- @include "includes/claim"

        -- The fields are: mode permits limit ttl priority ticket queue wake. The claim must be exclusive, have the default priority, be
        -- willing to queue, and not need SPUBLISH. `wake` says how it is notified: p PUBLISH, c PUBLISH on a Cluster, - not at all.
        local PLAIN_WAITING_CLAIM = '^ x 1 0 %d+ 0 %d+ 1 ([pc-]) '
        local wake = string.match(claim, PLAIN_WAITING_CLAIM)
        local held_mode, held_span
        if wake then held_mode, held_span = unpack(redis.pcall('HMGET', key, 'mode', 'span')) end

        -- If the remaining time exceeds the lease duration, the clock was set back.
        local remaining_ms = (tonumber(held_until) or 0) - now
        local is_lease_running = remaining_ms > 0 and remaining_ms <= (tonumber(held_span) or 0)

        if held_mode == 'x' and is_lease_running then
          local queue, waiters = key .. ':queue', key .. ':waiters'
          local waiter_count = redis.pcall('ZCARD', queue)
          local now_text = string.sub(server_us_text, 1, -4)
          local record = queue_ticket and redis.pcall('HGET', waiters, id)
          local is_poll = type(record) == 'string'
          -- When a second waiter arrives, the general operation must notify the first: see `notify_contention`.
          local can_join = not has_ticket and waiter_count ~= 1 and type(waiter_count) == 'number'

          -- `ticket` is set once the claim is known to be in the queue. `since` is when it joined.
          local ticket, since, needs_ttl
          if is_poll then
            -- The fields are: mode permits limit ttl priority ticket seen since. See includes/records.
            local PLAIN_WAITER_RECORD = '^x 1 0 %d+ 0 (%d+) (%d+) (%d+) '
            local stored_ticket, last_seen, stored_since = string.match(record, PLAIN_WAITER_RECORD)
            if stored_ticket then
              local member = stored_ticket .. ' ' .. id
              local added_count = redis.pcall('ZADD', queue, '0', member)
              if added_count == 0 then
                ticket, since = stored_ticket, stored_since
                -- Polls refresh the TTL of the queue's keys, once per 100 s. Without its last five digits, a time changes that often.
                needs_ttl = string.sub(last_seen, 1, -6) ~= string.sub(now_text, 1, -6)
              elseif added_count == 1 then
                -- The member was missing, so the queue key alone was lost, or it contains foreign data. Undo the write.
                redis.pcall('ZREM', queue, member)
              end
            end
          elseif can_join then
            -- The keys may contain foreign data if reading the record has failed, or if they exist although the lock has no queue.
            local may_be_foreign_queue
            if queue_ticket then
              may_be_foreign_queue = record ~= false
            else
              may_be_foreign_queue = redis.pcall('EXISTS', queue, waiters) ~= 0
            end

            -- The ticket is the current time, unless the last ticket has reached that.
            local last_ticket = tonumber(queue_ticket) or 0
            local new_ticket = last_ticket < now_us and now_us_text or string.format('%.0f', last_ticket + 1)
            -- Only this first write can fail with an OOM error.
            local has_joined = not may_be_foreign_queue and redis.pcall('ZADD', queue, '0', new_ticket .. ' ' .. id) == 1
            if has_joined then
              redis.pcall('HSET', key, 'ticket', new_ticket)
              ticket, since, waiter_count = new_ticket, now_text, waiter_count + 1
              -- The first waiter creates the queue's keys.
              needs_ttl = waiter_count == 1
            end
          end

          if ticket then
            record = 'x 1 0 ' .. ttl .. ' 0 ' .. ticket .. ' ' .. now_text .. ' ' .. since .. ' ' .. wake .. ' ' .. info
            local is_written = type(redis.pcall('HSET', waiters, id, record)) == 'number'
            if needs_ttl then
              redis.pcall('PEXPIRE', queue, QUEUE_TTL_MS)
              redis.pcall('PEXPIRE', waiters, QUEUE_TTL_MS)
            end
            if is_written then
              reply = REPLY_QUEUED .. ' ' .. ticket .. ' ' .. string.format('%.0f', remaining_ms) .. ' ' .. waiter_count
            end
          end
        end
