-- Defines `reply` for an operation that must not run, because of what the key of halocksmith 2 contains, and `v2_step`: what includes/v2-after
-- does with that key. It modifies nothing.
-- Reply: same as acquire | 5 key text: the key contains foreign data | 5 key denied message: the user lacks a permission
--        | 5 key steal: a process of halocksmith 2 would not learn that its lock was stolen
--
-- Only a holder's own request writes the copy, because a waiter may use a protocol that would never delete it. A waiter therefore requests
-- each pushed grant again. If halocksmith 2 has taken the key in between, the waiter keeps its grant, but cannot use it yet.
--- @include "includes/v2-key"

    -- A process of halocksmith 2 decides by its own clock when its lock has expired.
    local CLOCK_SKEW_MS = 1000
    local remaining_ms = v2_kind == 'lock' and math.floor(tonumber(v2_value)) * 1000 + CLOCK_SKEW_MS - now or 0

    if is_v2_claim then
      v2_step = 'claim'
      if v2_kind == 'error' then
        reply = { REPLY_V2_LOCK, v2_key, 'denied', v2_value.err }
      elseif v2_kind == 'foreign' then
        reply = { REPLY_V2_LOCK, v2_key, 'text' }
      elseif v2_kind == 'lock' then
        -- The fields are: id mode permits limit ttl priority ticket queue.
        local id, ticket, queue = string.match(operation, '^%a (%S+) %a %d+ %d+ %d+ %S+ (%d+) (%d)')
        local held_mode, held_until, own_record = unpack(redis.pcall('HMGET', key, 'mode', 'ends', id))
        -- Behind another exclusive holder, the claim cannot be granted, so it may take its place in the queue.
        local is_behind_holder = held_mode == 'x' and (tonumber(held_until) or 0) > now and not own_record

        if remaining_ms > 0 and opcode == OP_STEAL then
          reply = { REPLY_V2_LOCK, v2_key, 'steal' }
        elseif remaining_ms > 0 and not is_behind_holder then
          local will_wait = queue == '1' or queue == '2'
          -- The number of waiters is unknown. More than one keeps the process from handing the lock off locally without a limit.
          local WAITER_COUNT = 2
          local poll_ms = math.min(remaining_ms, V2_POLL_MS)
          reply = will_wait and string.format('%s %s %.0f %d', REPLY_QUEUED, ticket, poll_ms, WAITER_COUNT) or REPLY_BUSY
        end
      end
    elseif opcode == OP_RENEW then
      v2_step = 'extend'
      if v2_kind == 'error' then reply = { REPLY_FAILED, v2_value.err } end
    elseif operation == OWNER_LOOKUP then
      -- The owner's grant may be one that was withheld. If it were found, its renewal would take the key from its holder.
      if remaining_ms > 0 and redis.pcall('HGET', key, 'mode') == 'x' then reply = REPLY_NOTHING end
    elseif opcode == OP_FORCE_RELEASE or opcode == OP_STEAL then
      -- A process of halocksmith 2 has no id, so it is never the requested holder.
      local evicts_v2_holder = v2_kind == 'lock' and V2_POLL_MS and operation == OP_FORCE_RELEASE
      if evicts_v2_holder then
        v2_step = 'evict'
      elseif v2_kind == 'copy' then
        v2_step = 'delete'
      end
    else
      -- The fields of a release are: id keep cancel token. Those of a downgrade are: id token.
      local fields = string.match(operation, opcode == OP_RELEASE_WITH_RESULT and '^D %d+ %d+ (%S+ %d+ %d %d+)' or '^%a (.*)$')
      local id, keep_ms, rest = string.match(fields, '^(%S+) (%d+)(.*)$')
      local keeps_lock = opcode ~= OP_DOWNGRADE and keep_ms ~= '0'

      -- If an exclusive holder finds a value of halocksmith 2, that has replaced its copy. But a claim that is merely canceled may have a
      -- pushed grant for which it has never written a copy.
      local is_cancellation = opcode == OP_RELEASE and rest == ' 1 0' and not keeps_lock
      local is_overwritten = false
      if v2_kind == 'lock' and not is_cancellation then
        local record = redis.pcall('HGET', key, id)
        is_overwritten = type(record) == 'string' and string.sub(record, 1, 1) == 'x'
      end

      if keeps_lock then
        v2_step = 'extend'
      elseif v2_kind == 'copy' or is_overwritten then
        v2_step = 'delete'
      end
    end
