-- Defines forget. Fields: none | =text
--   =text: forget the outcome only if it has this text
-- Reply: 1 new claims do not get the outcome any more | 0 there was none for them. Claims that waited when it was written still get it

local function forget(key, fields)
  local outcome = key .. ':outcome'
  local until_ms, ticket = unpack(redis.call('HMGET', outcome, 'until', 'ticket'))
  -- There is no outcome, or this is somebody else's hash.
  if not ticket then return '0' end
  if fields ~= '' and fields ~= '=' .. redis.call('HGET', outcome, 'text') then return '0' end
  redis.call('HDEL', outcome, 'until')
  redis.call('PEXPIRE', outcome, text(WAITER_LIFE))
  return until_ms and tonumber(until_ms) > now and '1' or '0'
end
