-- Defines `reply` for the most frequent case of inspect (see ops/): nobody holds or wants the name any more. In all other cases it stays nil. A query
-- may look at very many such names.
  local state = redis.pcall('HMGET', key, 'token', 'used')
  -- Somebody else's hash has no such token: see `load`.
  if state[1] and not state[2] and math.abs(now_us - (tonumber(state[1]) or 0)) < 1e14 then
    if redis.pcall('EXISTS', key .. ':queue', key .. ':waiters') == 0 then reply = '0' end
  end
