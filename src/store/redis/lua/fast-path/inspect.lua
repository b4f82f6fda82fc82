-- Defines `reply` for the most common case of inspect (see ops/): the lock is idle. A query may scan very many idle locks. In all other
-- cases `reply` stays nil.
  local stored_token, used = unpack(redis.pcall('HMGET', key, 'token', 'used'))
  -- A foreign hash has no token in this range: see `load_state`.
  if stored_token and not used and math.abs(now_us - (tonumber(stored_token) or 0)) < 1e14 then
    if redis.pcall('EXISTS', key .. ':queue', key .. ':waiters') == 0 then reply = '0' end
  end
