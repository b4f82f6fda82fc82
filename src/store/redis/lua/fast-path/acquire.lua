-- Defines `reply` for the most common cases of acquire and steal (see ops/): the lock is free and has no queue, or the claim must wait
-- (fast-path/wait). In all other cases `reply` stays nil, and the general operation runs.
--
-- batch.lua runs this only if includes/claim has read a `last_token`, and includes/v2-check has found no halocksmith 2 lock.
--- @include "includes/settings"
--- @include "includes/codes"
--- @include "includes/claim"
--- @include "includes/v2-check"

      -- The key may contain a hash of the application, which must not be modified. `load_state` examines the doubtful ones.
      local may_be_foreign = false
      if needs_key_checks and not is_unused_name then
        if stored_token then
          local is_token_plausible = math.abs(now_us - last_token) < MAX_TOKEN_AGE_US
          may_be_foreign = not is_token_plausible
        else
          may_be_foreign = redis.pcall('EXISTS', key) ~= 0
        end
      end

      -- The general operation answers a claim that holds the lock already or was canceled.
      local is_ordinary = not may_be_foreign and not own_record
      -- A steal does not wait, and the tickets of a quorum follow other rules.
      local may_wait = opcode == OP_ACQUIRE and not VOTER
      -- If a claim has a ticket but the lock has no queue, the state key may have been lost. The general operation then restores the queue.
      local has_no_queue = not queue_ticket and not has_ticket

      if is_ordinary and held_until and may_wait then
--- @include "fast-path/wait"
      elseif is_ordinary and not held_until and has_no_queue then
        -- The token is the current time, unless the last token has reached that.
        local token, token_text = now_us, now_us_text
        if last_token + TOKEN_STEP > now_us then
          token = last_token + TOKEN_STEP
          token_text = string.format('%.0f', token)
        end

        -- Write the summary (see includes/state) and the holder's record (see includes/records). `lease_ends`, `holder_record` and
        -- `state_ttl` are kept for further claims of this batch that have the same fields. `used` counts the permits in use, and `span`
        -- is the duration of the lease. Unlike a counted holder, an exclusive one has its lease and its token only in the summary.
        if not lease_ends then
          -- Two integers are formatted much faster than one float, and each fits the 32 bits of %d on some servers.
          local end_ms = now + ttl
          lease_ends = string.format('%d%06d', math.floor(end_ms / 1e6), end_ms % 1e6)
        end
        local is_exclusive = mode == 'x'
        local written
        if is_exclusive then
          holder_record = holder_record or 'x' .. info
          written = redis.pcall('HSET', key, 'token', token_text, 'mode', 'x', 'used', '1', 'ends', lease_ends, 'span', ttl,
            id, holder_record)
        else
          local record = 'c' .. permits .. ' ' .. lease_ends .. ' ' .. ttl .. ' ' .. token_text .. ' ' .. info
          local last_reserved_token = string.format('%.0f', token + SPARE_TOKENS)
          written = redis.pcall('HSET', key, 'token', last_reserved_token, 'mode', 'c', 'used', permits, 'ends', lease_ends, 'span', ttl,
            id, record, 'limit', limit)
        end
        -- If a command fails, for example because memory is full, the general operation reports the error.
        local is_granted = type(written) == 'number'

        -- An earlier grant of this period has set the key's TTL, which suffices for a lease of less than 100 s: see includes/period.
        -- Counting digits is cheaper than parsing them. On a quorum, tokens come from the clocks of clients and show no period.
        local MAX_SHORT_LEASE_DIGITS = 5
        local is_short_lease = #ttl <= MAX_SHORT_LEASE_DIGITS
        local has_sufficient_ttl = is_granted_in_period and is_short_lease and not VOTER
        if is_granted and not has_sufficient_ttl then
          state_ttl = state_ttl or string.format('%.0f', ttl + TOKEN_TTL_MS)
          is_granted = redis.pcall('PEXPIRE', key, state_ttl) == 1
        end

        if is_granted then
          -- If the clock was set back by about the key's TTL or more, the key must remain until the clock has passed the token.
          local token_lead_ms = token / 1000 - now
          if token_lead_ms + CLOCK_MARGIN_MS > TOKEN_TTL_MS then
            redis.pcall('PEXPIRE', key, string.format('%.0f', token_lead_ms + ttl + CLOCK_MARGIN_MS))
          end

          list_entry = lease_ends
          local NO_WAITERS = '0'
          reply = REPLY_GRANTED .. ' ' .. token_text .. ' ' .. ttl .. ' ' .. NO_WAITERS
        end
      end
