-- Defines `reply` for the most common cases of acquire and steal (see ops/): the lock is uncontended, the claim must wait (fast-path/wait),
-- or a halocksmith 2 lock exists (reply: 5 key). In all other cases `reply` stays nil and nothing is modified.
  local id_end = string.find(operation, ' ', 3)
  local id, claim = string.sub(operation, 3, id_end - 1), string.sub(operation, id_end)
  if claim ~= cached_claim then
    cached_claim, state_ttl = claim, nil
    mode, permits, limit, ttl, claim_ticket, info = string.match(claim, '^ (%a) (%d+) (%d+) (%d+) %S+ (%d+) [01] %S (.*)$')
    lease_ends = mode and string.format('%.0f', now + ttl)
    holder_record = mode and 'x' .. info
  end
  local values = mode and not oom_error and redis.pcall('HMGET', key, 'token', 'ends', 'ticket', id)
  -- Each is false if its field is missing: the lock is new, free, without waiters, or not held by this claim.
  local stored_token, held_until, queue_ticket, own_record
  if values then stored_token, held_until, queue_ticket, own_record = unpack(values) end
  if values and stored_token ~= cached_token then cached_token, token_number = stored_token, tonumber(stored_token or 0) end
  local last_token = values and not values.err and token_number
  local is_recent = last_token and last_token >= period_start and last_token < period_start + PERIOD_US
  if last_token and claim_ticket == '0' and not (is_recent or own_record) then
    -- A server that requires all keys to be declared does not allow reading the halocksmith 2 key.
    local v2_key = V2_PREFIX and #KEYS == #ARGV and string.sub(key, #V2_PREFIX + 2, -2)
    if v2_key and string.find(v2_key, '%', 1, true) then
      v2_key = v2_key == '%' and '' or (string.gsub(string.gsub(string.gsub(v2_key, '%%7D', '}'), '%%7B', '{'), '%%25', '%%'))
    end
    v2_key = v2_key and V2_PREFIX .. v2_key
    -- For a new lock neither key exists, which takes only one command to check.
    if stored_token or redis.pcall('EXISTS', key, v2_key or key) ~= 0 then
      local value = v2_key and redis.pcall('GETRANGE', v2_key, 0, 63)
      -- A value that ends with the last token was written by the `setnx` protocol, so the state hash identifies the holder.
      -- `revoke` may have skipped tokens since.
      local has_value = type(value) == 'string' and value ~= ''
      local v2_token = has_value and stored_token and tonumber(string.match(value, '%.(%d+)$') or '')
      if has_value and v2_token ~= last_token and v2_token ~= last_token - HANDOFF_TOKENS then
        reply = { 5, v2_key }
      elseif stored_token and not (math.abs(now_us - last_token) < 1e14) or not stored_token and redis.pcall('EXISTS', key) ~= 0 then
        -- The hash may be foreign data. Leave the check to `load_state`.
        last_token = nil
      end
    end
  end
  if last_token and held_until and opcode == 'A' and not (reply or own_record or VOTER) then
--- @include "fast-path/wait"
  elseif last_token and claim_ticket == '0' and not (reply or held_until or queue_ticket or own_record) then
    local token, token_text = now_us, now_us_text
    if last_token + TOKEN_STEP > now_us then
      token = last_token + TOKEN_STEP
      token_text = string.format('%.0f', token)
    end
    local written
    if mode == 'x' then
      written = redis.pcall('HSET', key, 'token', token_text, 'mode', 'x', 'used', '1', 'ends', lease_ends, 'span', ttl, id, holder_record)
    else
      local record = 'c' .. permits .. ' ' .. lease_ends .. ' ' .. ttl .. ' ' .. token_text .. ' ' .. info
      last_token = string.format('%.0f', token + SPARE_TOKENS)
      written = redis.pcall('HSET', key, 'token', last_token, 'mode', 'c', 'used', permits, 'ends', lease_ends, 'span', ttl,
        id, record, 'limit', limit)
    end
    -- The existing TTL is sufficient (see PERIOD_US) unless the lease is 100 s or longer.
    local has_ttl = is_recent and #ttl < 6 and not VOTER
    if not has_ttl then state_ttl = state_ttl or string.format('%.0f', ttl + TOKEN_TTL_MS) end
    if type(written) == 'number' and (has_ttl or redis.pcall('PEXPIRE', key, state_ttl) == 1) then
      -- A token that is ahead of the clock must be retained until the clock has passed it: see `refresh_ttl`.
      if token / 1000 - now > TOKEN_TTL_MS then
        redis.pcall('PEXPIRE', key, string.format('%.0f', token / 1000 - now + ttl + CLOCK_MARGIN_MS))
      end
      reply = '1 ' .. token_text .. ' ' .. ttl .. ' 0'
    end
  end
