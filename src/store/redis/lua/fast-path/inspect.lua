-- Defines `reply` for the most common case of inspect (see ops/): the lock is idle. A query may scan very many idle locks. In all other
-- cases `reply` stays nil, and the general operation runs.
    local stored_token, used_permits = unpack(redis.pcall('HMGET', key, 'token', 'used'))
    local is_free = stored_token and not used_permits
    if is_free then
      -- Without a plausible token, the hash may be foreign data, which `load_state` reports.
      local is_token_plausible = math.abs(now_us - (tonumber(stored_token) or 0)) < MAX_TOKEN_AGE_US
      local is_idle = is_token_plausible and redis.pcall('EXISTS', key .. ':queue', key .. ':waiters') == 0
      if is_idle then reply = REPLY_NOTHING end
    end
